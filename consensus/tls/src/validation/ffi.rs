//! AWS-LC's certification path validation (RFC 5280, section 6). All unsafe code of this crate is
//! in this file.

use std::ffi::{c_int, c_ulong};
use std::ptr::{self, NonNull};

use aws_lc_sys as sys;

/// An object that AWS-LC allocated, and the function that frees it.
struct Owned<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    /// # Safety
    /// `object` is null, or a new object without another owner that `free` frees.
    unsafe fn new(object: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Owned<T>> {
        NonNull::new(object).map(|object| Owned(object, free))
    }

    fn get(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: by the contract of `new`, this is the only owner. Emptying this thread's error
        // queue has no precondition; it keeps errors of this file away from other users of the
        // library.
        unsafe {
            (self.1)(self.get());
            sys::ERR_clear_error();
        }
    }
}

/// A certificate that AWS-LC has parsed.
pub(crate) struct X509(Owned<sys::X509>);

impl X509 {
    /// `None` unless `der` is exactly one certificate.
    pub(crate) fn parse(der: &[u8]) -> Option<X509> {
        let mut next = der.as_ptr();
        let length = der.len().try_into().ok()?;
        // SAFETY: the call reads at most `length` bytes at `next`, copies them, and returns a new
        // object or null.
        let parsed = unsafe {
            Owned::new(sys::d2i_X509(ptr::null_mut(), &mut next, length), sys::X509_free)
        };
        // The call has advanced `next` past the certificate. No bytes may follow it.
        if next != der.as_ptr_range().end {
            return None;
        }
        parsed.map(X509)
    }

    /// Whether `issuer` is a CA that may sign certificates, and has signed this one.
    pub(crate) fn is_signed_by(&self, issuer: &X509) -> bool {
        // SAFETY: both certificates are alive, and `issuer` owns the key, which is used only if it
        // is not null.
        unsafe {
            let key = sys::X509_get0_pubkey(issuer.0.get());
            sys::X509_check_ca(issuer.0.get()) == 1
                && !key.is_null()
                && sys::X509_verify(self.0.get(), key) == 1
        }
    }
}

/// How the issuer of a certificate is found. Its signature is verified either way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// By its name and the authority key identifier.
    NameAndKeyId,
    /// By its name alone. The identifier is out of date when a CA certificate was renewed with the
    /// same key.
    Name,
}

/// Why there is no valid path.
pub(crate) struct Failure {
    /// One of `X509_V_ERR_...`.
    pub(crate) code: c_int,
    /// The index of the certificate at fault, as in the result of [`validate`].
    pub(crate) index: usize,
}

/// Builds and validates a path from the first of `certificates` to the last, which is trusted,
/// through any of those between them. Returns the path as indexes. `now` is in seconds since 1970.
pub(crate) fn validate(
    certificates: &[&X509],
    lookup: Lookup,
    now: i64,
) -> Result<Vec<usize>, Failure> {
    let failed = || Failure { code: sys::X509_V_ERR_UNSPECIFIED, index: 0 };
    let [leaf, intermediates @ .., anchor] = certificates else { return Err(failed()) };
    // A trusted certificate need not be self-signed.
    let flags = sys::X509_V_FLAG_PARTIAL_CHAIN
        | sys::X509_V_FLAG_TRUSTED_FIRST
        | sys::X509_V_FLAG_POLICY_CHECK;
    // SAFETY: `Owned::new` gets new objects with their own destructors. The stack borrows its
    // certificates, which outlive this function. The context borrows the store and the stack, and
    // is dropped first because it is declared last. The pointers that it returns are used while it
    // is alive, and never if they are null.
    unsafe {
        let store = Owned::new(sys::X509_STORE_new(), sys::X509_STORE_free).ok_or_else(failed)?;
        let stack =
            Owned::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free).ok_or_else(failed)?;
        let owned =
            Owned::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free).ok_or_else(failed)?;
        let context = owned.get();
        let is_ready = intermediates
            .iter()
            .all(|one| sys::OPENSSL_sk_push(stack.get(), one.0.get().cast()) > 0)
            && sys::X509_STORE_add_cert(store.get(), anchor.0.get()) == 1
            && sys::X509_STORE_CTX_init(context, store.get(), leaf.0.get(), stack.get().cast())
                == 1;
        if !is_ready {
            return Err(failed());
        }
        sys::X509_STORE_CTX_set_flags(context, flags as c_ulong);
        sys::X509_STORE_CTX_set_time_posix(context, 0, now);
        // A common name is a user name, so name constraints for hosts do not apply to it.
        let parameters = sys::X509_STORE_CTX_get0_param(context);
        sys::X509_VERIFY_PARAM_set_hostflags(
            parameters,
            sys::X509_CHECK_FLAG_NEVER_CHECK_SUBJECT as _,
        );
        // Without this, AWS-LC refuses every path on which a CA requires a policy. The object is
        // static.
        if sys::X509_VERIFY_PARAM_add0_policy(parameters, sys::OBJ_nid2obj(sys::NID_any_policy))
            != 1
        {
            return Err(failed());
        }
        if lookup == Lookup::Name {
            sys::X509_STORE_CTX_set_flags(context, sys::X509_V_FLAG_CB_ISSUER_CHECK as c_ulong);
            sys::X509_STORE_CTX_set_verify_cb(context, Some(ignore_key_id));
        }
        let index_of = |found: *mut sys::X509| {
            certificates
                .iter()
                .position(|one| !found.is_null() && sys::X509_cmp(one.0.get(), found) == 0)
        };
        if sys::X509_verify_cert(context) != 1 {
            let index = index_of(sys::X509_STORE_CTX_get_current_cert(context)).unwrap_or(0);
            return Err(Failure { code: sys::X509_STORE_CTX_get_error(context), index });
        }
        let path = sys::X509_STORE_CTX_get0_chain(context).cast::<sys::OPENSSL_STACK>();
        let path = (0..sys::OPENSSL_sk_num(path))
            .map(|depth| index_of(sys::OPENSSL_sk_value(path, depth).cast()));
        path.collect::<Option<_>>().ok_or_else(failed)
    }
}

/// Overrides the two errors with which AWS-LC skips a possible issuer because of the key
/// identifier, and no other.
unsafe extern "C" fn ignore_key_id(is_ok: c_int, context: *mut sys::X509_STORE_CTX) -> c_int {
    // SAFETY: AWS-LC passes the context that it is validating.
    let code = unsafe { sys::X509_STORE_CTX_get_error(context) };
    let is_key_id = matches!(
        code,
        sys::X509_V_ERR_AKID_SKID_MISMATCH | sys::X509_V_ERR_AKID_ISSUER_SERIAL_MISMATCH
    );
    c_int::from(is_ok == 1 || is_key_id)
}
