//! Tells what a snapshot or a data folder of etcd holds.
//!
//! `cargo run -p synod-etcd-files --example look -- FILE-OR-FOLDER`

use std::path::Path;

use synod_etcd_files::folder::{Folder, Holding, Until};
use synod_etcd_files::image::{self, Hash};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("which file or folder?")?;
    let path = Path::new(&path);
    let (store, contents) = if path.is_dir() {
        let folder = Folder::find(path).ok_or("not a data directory of etcd")?;
        let Holding { member, cluster, store, contents, replayed, beyond } = folder.read(Until::Committed)?;
        println!("member {member:x} of cluster {cluster:x}: {replayed} entries replayed, {beyond} beyond");
        (store, contents)
    } else {
        let db = image::open(path, Hash::Checked)?;
        println!("{:?}", image::status(&db)?);
        image::read(&db)?
    };
    println!("{:?}", store.view().hash_kv(0)?);
    println!("{contents:#?}");
    Ok(())
}
