//! An object store in memory, and links to it that are slow, fail, and lose requests and replies.

use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use synod_backup::host::{Download, Entry, Host, PAGE_ENTRIES, Response, Storage};
use synod_backup::{Client, Error, Timestamp};

use crate::scheduler::{Machine, Scheduler};

/// Requests by their kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Uploads.
    pub puts: u64,
    /// Pages of listings.
    pub lists: u64,
    /// Reads of an object or of its size.
    pub gets: u64,
    /// Bulk deletions.
    pub deletes: u64,
}

pub(crate) type Objects = BTreeMap<String, (Bytes, Timestamp)>;

pub(crate) struct Bucket {
    pub(crate) machine: Arc<Machine>,
    pub(crate) objects: Objects,
    /// What the retention has deleted.
    pub(crate) deleted: Objects,
    pub(crate) is_write_once: bool,
    /// Uploads by the time of their arrival. They arrive even if their sender has crashed.
    in_flight: BTreeMap<(Timestamp, String), Bytes>,
}

impl Bucket {
    pub(crate) fn new(scheduler: &Arc<Scheduler>) -> Arc<Mutex<Bucket>> {
        let (objects, deleted, in_flight) = Default::default();
        Arc::new(Mutex::new(Bucket {
            machine: Machine::new(scheduler),
            objects,
            deleted,
            is_write_once: false,
            in_flight,
        }))
    }

    pub(crate) fn receive(&mut self) {
        let now = self.machine.scheduler.true_time();
        while let Some(upload) = self.in_flight.first_entry().filter(|it| it.key().0 <= now) {
            let ((_, name), bytes) = upload.remove_entry();
            if !(self.is_write_once && self.objects.contains_key(&name)) {
                self.objects.insert(name, (bytes, self.machine.now()));
            }
        }
    }
}

/// The state of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quality {
    /// A request takes 20 ms.
    Good,
    /// A request takes seconds.
    Slow,
    /// Some requests fail, and some requests and replies are lost.
    Flaky,
    /// All requests fail.
    Down,
    /// The parts of bases are refused, as by a proxy with a limit on sizes.
    RefusesParts,
}

pub(crate) struct Link {
    scheduler: Arc<Scheduler>,
    bucket: Arc<Mutex<Bucket>>,
    pub(crate) quality: Mutex<Quality>,
    pub(crate) requests: Mutex<Requests>,
}

impl Link {
    pub(crate) fn new(
        scheduler: &Arc<Scheduler>,
        bucket: &Arc<Mutex<Bucket>>,
        quality: Quality,
    ) -> Arc<Link> {
        let (scheduler, bucket) = (scheduler.clone(), bucket.clone());
        Arc::new(Link {
            scheduler,
            bucket,
            quality: Mutex::new(quality),
            requests: Mutex::default(),
        })
    }

    pub(crate) fn client(self: &Arc<Self>) -> Client {
        Client::new(self.clone(), Machine::new(&self.scheduler))
    }

    /// The milliseconds that one direction takes, unless it fails or never ends.
    async fn transit(&self) -> Result<u64, Error> {
        let quality = *self.quality.lock();
        match quality {
            Quality::Slow => Ok(self.scheduler.below(2500)),
            Quality::Flaky if self.scheduler.chance(0.1) => pending().await,
            Quality::Flaky if self.scheduler.chance(0.85) => Ok(self.scheduler.below(200)),
            Quality::Flaky | Quality::Down => Err(Error::Unavailable("503 SlowDown".to_owned())),
            Quality::Good | Quality::RefusesParts => Ok(10),
        }
    }

    async fn reply<T>(
        &self,
        serve: impl FnOnce(&mut Bucket) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.bucket.lock().receive();
        let outcome = serve(&mut self.bucket.lock());
        self.scheduler.sleep_ms(self.transit().await?).await;
        outcome
    }

    fn request<'a, T: 'a>(
        &'a self,
        serve: impl FnOnce(&mut Bucket) -> Result<T, Error> + 'a,
    ) -> Response<'a, T> {
        Box::pin(async move {
            self.scheduler.sleep_ms(self.transit().await?).await;
            self.reply(serve).await
        })
    }

    fn read<'a>(&'a self, name: &'a str) -> Response<'a, Bytes> {
        self.requests.lock().gets += 1;
        self.request(move |it| {
            Ok(it.objects.get(name).ok_or_else(|| Error::Missing(name.to_owned()))?.0.clone())
        })
    }
}

fn refused() -> Error {
    Error::Bucket("403 AccessDenied".to_owned())
}

impl Storage for Link {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Response<'a, ()> {
        self.requests.lock().puts += 1;
        Box::pin(async move {
            let delay = self.transit().await?;
            let is_refused = {
                let mut bucket = self.bucket.lock();
                bucket.receive();
                *self.quality.lock() == Quality::RefusesParts && name.contains("/parts/")
                    || bucket.is_write_once && bucket.objects.contains_key(name)
            };
            if !is_refused {
                let arrival = Timestamp(self.scheduler.true_time().0 + delay);
                self.bucket
                    .lock()
                    .in_flight
                    .insert((arrival, name.to_owned()), Bytes::copy_from_slice(&bytes));
            }
            self.scheduler.sleep_ms(delay).await;
            self.reply(|_| if is_refused { Err(refused()) } else { Ok(()) }).await
        })
    }

    fn get<'a>(&'a self, name: &'a str, offset: u64) -> Response<'a, Download> {
        Box::pin(async move {
            let bytes = self.read(name).await?;
            let rest = bytes.slice(bytes.len().min(offset as usize)..);
            let stalls = *self.quality.lock() == Quality::Flaky && self.scheduler.chance(0.1);
            Ok(match stalls {
                true => stream::iter([Ok(rest.slice(..rest.len() / 2))])
                    .chain(stream::pending())
                    .boxed_local(),
                false => stream::iter([Ok(rest)]).boxed_local(),
            })
        })
    }

    fn size<'a>(&'a self, name: &'a str) -> Response<'a, u64> {
        Box::pin(async move { Ok(self.read(name).await?.len() as u64) })
    }

    fn list<'a>(&'a self, directory: &'a str, after: &'a str) -> Response<'a, Vec<Entry>> {
        self.requests.lock().lists += 1;
        self.request(move |bucket| {
            let prefix = format!("{directory}/");
            let later = bucket
                .objects
                .range::<str, _>((Bound::Excluded(after.max(&prefix)), Bound::Unbounded));
            let page = later.take_while(|(name, _)| name.starts_with(&prefix)).take(PAGE_ENTRIES);
            Ok(page
                .map(|(name, it)| Entry {
                    name: name.clone(),
                    bytes: it.0.len() as u64,
                    modified: it.1,
                })
                .collect())
        })
    }

    fn directories(&self) -> Response<'_, Vec<String>> {
        self.requests.lock().lists += 1;
        self.request(|bucket| {
            let first = |from: String| {
                Some(bucket.objects.range(from..).next()?.0.split_once('/')?.0.to_owned())
            };
            Ok(std::iter::successors(first(String::new()), |last| first(format!("{last}~")))
                .collect())
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Response<'a, ()> {
        self.requests.lock().deletes += 1;
        self.request(move |bucket| {
            if bucket.is_write_once {
                return Err(refused());
            }
            bucket
                .deleted
                .extend(names.iter().filter_map(|name| bucket.objects.remove_entry(name)));
            Ok(())
        })
    }
}
