//! The witness of a demo: the objects of `synod witness`, behind the faults that are in force.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use synod_engine::BoxError;
use synod_engine::witness::{Object, Response, Store, SwapOutcome};
use synod_member::config::Settings;
use synod_wal::RealDisk;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::faults::{Faults, WITNESS};
use crate::witness::objects::Objects;

/// Gives these members a witness, with its files in `directory`.
pub(super) fn attach(
    members: &mut [Settings],
    directory: &Path,
    faults: &watch::Sender<Faults>,
) -> Result<()> {
    let objects = Arc::new(Objects::open(RealDisk::open(directory.join(WITNESS))?, usize::MAX)?);
    for (member, settings) in members.iter_mut().enumerate() {
        let link = WitnessLink { member, objects: objects.clone(), faults: faults.subscribe() };
        settings.witness.url = Some(WITNESS.to_owned());
        settings.witness.stores.opened.insert(WITNESS.to_owned(), Arc::new(link));
    }
    Ok(())
}

/// One member's way to the witness.
struct WitnessLink {
    member: usize,
    objects: Arc<Objects>,
    faults: watch::Receiver<Faults>,
}

impl fmt::Debug for WitnessLink {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("WitnessLink").field(&self.member).finish()
    }
}

impl WitnessLink {
    /// Lets a request or a response pass.
    async fn travel(&self) -> Result<(), BoxError> {
        let delay = self.faults.borrow().witness.unwrap_or_default().delay;
        sleep(delay).await;
        if !self.faults.borrow().reaches_witness(self.member) {
            return Err("the demo has stopped the witness, or cut it off".into());
        }
        Ok(())
    }

    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Objects) -> std::io::Result<T> + Send + 'static,
    ) -> Response<'_, T> {
        Box::pin(async move {
            self.travel().await?;
            let objects = self.objects.clone();
            let outcome = spawn_blocking(move || work(&objects)).await??;
            self.travel().await?;
            Ok(outcome)
        })
    }
}

impl Store for WitnessLink {
    fn read<'a>(&'a self, name: &'a str) -> Response<'a, Option<Object>> {
        let name = name.to_owned();
        self.call(move |objects| objects.read(&name))
    }

    fn swap<'a>(
        &'a self,
        name: &'a str,
        expected: Option<&'a str>,
        bytes: Vec<u8>,
    ) -> Response<'a, SwapOutcome> {
        let name = name.to_owned();
        let expected = expected.map(str::to_owned);
        self.call(move |objects| objects.swap(&name, expected.as_deref(), &bytes))
    }

    fn needs_race_test(&self) -> bool {
        false
    }
}
