//! The FUSE interface of the disk.
//!
//! All kernel caching is disabled, for pages, directory entries and attributes alike. Every operation of a process
//! therefore reaches this file system, and no cached data survives a crash.

use std::ffi::OsStr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner,
    Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry,
    ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};

use crate::disk::{Disk, FsResult, should_execute};
use crate::faults::{FaultEffect, FsOp};

/// How long the kernel may cache a response. It is zero, which disables caching.
const CACHE_TTL: Duration = Duration::ZERO;
const BLOCK_SIZE: u32 = 4096;

/// The disk, shared between the threads that handle FUSE requests and the thread that handles commands.
#[derive(Clone)]
pub(crate) struct SharedDisk(Arc<(Mutex<Disk>, Condvar)>);

impl SharedDisk {
    pub(crate) fn new(disk: Disk) -> SharedDisk {
        SharedDisk(Arc::new((Mutex::new(disk), Condvar::new())))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Disk> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes the operations that are being delayed, so that they continue immediately if all delay rules have been
    /// removed.
    pub(crate) fn wake(&self) {
        self.0.1.notify_all();
    }

    /// Sleeps for `delay`, or until all delay rules are removed.
    fn sleep_unless_healed(&self, delay: Duration) {
        let waited = self
            .0
            .1
            .wait_timeout_while(self.lock(), delay, |disk| disk.faults.delays());
        drop(waited);
    }

    /// Runs an operation with any fault that applies to it. A delayed operation waits on its own thread, so that it
    /// does not block other operations.
    fn run_op(&self, op: FsOp, path: &str, then: impl FnOnce(&mut Disk, FsResult<bool>) + Send + 'static) {
        let mut disk = self.lock();
        let effect = disk.faults.inject(op, path);
        let Some(FaultEffect::Delay(delay)) = effect else {
            return then(&mut disk, should_execute(effect));
        };
        drop(disk);
        let shared = self.clone();
        std::thread::spawn(move || {
            shared.sleep_unless_healed(delay);
            let mut disk = shared.lock();
            // The power may have been cut meanwhile.
            let lost = disk
                .faults
                .is_cut()
                .then_some(FaultEffect::Fail(crate::faults::NO_POWER));
            then(&mut disk, should_execute(lost));
        });
    }
}

fn errno(error: i32) -> Errno {
    Errno::from_i32(error)
}

fn attributes(disk: &Disk, number: u64) -> FsResult<FileAttr> {
    let node = disk.node(number)?;
    let size = node.file.as_ref().map_or(0, |file| file.size() as u64);
    Ok(FileAttr {
        ino: INodeNo(number),
        size,
        blocks: size.div_ceil(512),
        atime: node.changed,
        mtime: node.changed,
        ctime: node.changed,
        crtime: node.changed,
        kind: if node.file.is_some() {
            FileType::RegularFile
        } else {
            FileType::Directory
        },
        perm: node.mode,
        nlink: if node.file.is_some() {
            disk.names_of(number).max(1)
        } else {
            2
        },
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: BLOCK_SIZE,
        flags: 0,
    })
}

fn empty(reply: ReplyEmpty, done: FsResult<()>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno(error)),
    }
}

/// The FUSE file system.
pub(crate) struct FuseFileSystem(pub(crate) SharedDisk);

impl FuseFileSystem {
    fn sync(&self, number: u64, reply: ReplyEmpty) {
        let path = self.0.lock().path(number);
        self.0.run_op(FsOp::Sync, &path, move |disk, should_execute| {
            empty(
                reply,
                should_execute.and_then(|really| if really { disk.sync(number) } else { Ok(()) }),
            );
        });
    }

    fn name(&self, path: String, reply: ReplyEmpty, change: impl FnOnce(&mut Disk) -> FsResult<()> + Send + 'static) {
        self.0.run_op(FsOp::Name, &path, move |disk, should_execute| {
            empty(reply, should_execute.and_then(|_| change(disk)));
        });
    }
}

impl Filesystem for FuseFileSystem {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let disk = self.0.lock();
        match disk.find(parent.0, name).and_then(|number| attributes(&disk, number)) {
            Ok(attributes) => reply.entry(&CACHE_TTL, &attributes, Generation(0)),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match attributes(&self.0.lock(), ino.0) {
            Ok(attributes) => reply.attr(&CACHE_TTL, &attributes),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn setattr(&self, _: &Request, ino: INodeNo, changes: SetAttr, _: Option<FileHandle>, _: bool, reply: ReplyAttr) {
        let path = self.0.lock().path(ino.0);
        let SetAttr { mode, size, .. } = changes;
        let change = move |disk: &mut Disk, should_execute: FsResult<bool>| {
            let done = should_execute.and_then(|_| {
                if let Some(mode) = mode {
                    disk.set_mode(ino.0, mode.bits());
                }
                if let Some(size) = size {
                    disk.set_size(ino.0, size)?;
                }
                attributes(disk, ino.0)
            });
            match done {
                Ok(attributes) => reply.attr(&CACHE_TTL, &attributes),
                Err(error) => reply.error(errno(error)),
            }
        };
        if size.is_some() {
            self.0.run_op(FsOp::Write, &path, change);
        } else {
            change(&mut self.0.lock(), Ok(true));
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let (path, name) = (self.0.lock().path_of(parent.0, name), name.to_owned());
        self.0.run_op(FsOp::Name, &path, move |disk, should_execute| {
            let made = should_execute
                .and_then(|_| disk.make(parent.0, &name, mode.bits(), true))
                .and_then(|number| attributes(disk, number));
            match made {
                Ok(attributes) => reply.entry(&CACHE_TTL, &attributes, Generation(0)),
                Err(error) => reply.error(errno(error)),
            }
        });
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (path, name) = (self.0.lock().path_of(parent.0, name), name.to_owned());
        self.name(path, reply, move |disk| disk.remove(parent.0, &name, false));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (path, name) = (self.0.lock().path_of(parent.0, name), name.to_owned());
        self.name(path, reply, move |disk| disk.remove(parent.0, &name, true));
    }

    fn link(&self, _: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (path, name) = (self.0.lock().path_of(parent.0, name), name.to_owned());
        self.0.run_op(FsOp::Name, &path, move |disk, should_execute| {
            let linked = should_execute.and_then(|_| disk.link(ino.0, parent.0, &name));
            match linked.and_then(|()| attributes(disk, ino.0)) {
                Ok(attributes) => reply.entry(&CACHE_TTL, &attributes, Generation(0)),
                Err(error) => reply.error(errno(error)),
            }
        });
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let path = self.0.lock().path_of(new_parent.0, new_name);
        let (name, new_name) = (name.to_owned(), new_name.to_owned());
        let exchange = flags.contains(RenameFlags::RENAME_EXCHANGE);
        let keep = flags.contains(RenameFlags::RENAME_NOREPLACE);
        self.name(path, reply, move |disk| {
            if keep && disk.find(new_parent.0, &new_name).is_ok() {
                return Err(crate::disk::EEXIST);
            }
            disk.rename((parent.0, &name), (new_parent.0, &new_name), exchange)
        });
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let mut disk = self.0.lock();
        match disk.node(ino.0).map(|_| ()) {
            Ok(()) => {
                disk.opened(ino.0);
                reply.opened(FileHandle(ino.0), FopenFlags::FOPEN_DIRECT_IO);
            }
            Err(error) => reply.error(errno(error)),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let (path, name) = (self.0.lock().path_of(parent.0, name), name.to_owned());
        self.0.run_op(FsOp::Name, &path, move |disk, should_execute| {
            let made = should_execute
                .and_then(|_| disk.make(parent.0, &name, mode.bits(), false))
                .and_then(|number| attributes(disk, number));
            match made {
                Ok(attributes) => {
                    disk.opened(attributes.ino.0);
                    let handle = FileHandle(attributes.ino.0);
                    reply.created(
                        &CACHE_TTL,
                        &attributes,
                        Generation(0),
                        handle,
                        FopenFlags::FOPEN_DIRECT_IO,
                    );
                }
                Err(error) => reply.error(errno(error)),
            }
        });
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let path = self.0.lock().path(ino.0);
        self.0.run_op(FsOp::Read, &path, move |disk, should_execute| {
            match should_execute.and_then(|_| disk.node(ino.0)) {
                Ok(node) => {
                    let bytes = node.file.as_ref().map_or(&[][..], |file| file.bytes());
                    let begin = (offset as usize).min(bytes.len());
                    let end = (begin + size as usize).min(bytes.len());
                    reply.data(&bytes[begin..end]);
                }
                Err(error) => reply.error(errno(error)),
            }
        });
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (path, data) = (self.0.lock().path(ino.0), data.to_vec());
        self.0.run_op(FsOp::Write, &path, move |disk, should_execute| {
            match should_execute.and_then(|_| disk.write(ino.0, offset, &data)) {
                Ok(()) => reply.written(data.len() as u32),
                Err(error) => reply.error(errno(error)),
            }
        });
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.0.lock().closed(ino.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn readdir(&self, _: &Request, ino: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let disk = self.0.lock();
        let names = match disk.list(ino.0) {
            Ok(names) => names,
            Err(error) => return reply.error(errno(error)),
        };
        let dots = [(ino.0, true, OsStr::new(".")), (ino.0, true, OsStr::new(".."))];
        for (index, (number, directory, name)) in dots.into_iter().chain(names).enumerate().skip(offset as usize) {
            let kind = if directory {
                FileType::Directory
            } else {
                FileType::RegularFile
            };
            if reply.add(INodeNo(number), index as u64 + 1, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let disk = self.0.lock();
        let block = u64::from(BLOCK_SIZE);
        let (all, free) = (disk.space() / block, disk.space().saturating_sub(disk.used()) / block);
        reply.statfs(all, free, free, 1 << 20, 1 << 20, BLOCK_SIZE, 255, BLOCK_SIZE);
    }

    /// Only extends the file if requested. No space is reserved, because a file uses only as much space as its size.
    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let path = self.0.lock().path(ino.0);
        self.0.run_op(FsOp::Write, &path, move |disk, should_execute| {
            let grow = |disk: &mut Disk| {
                if mode.is_empty() && offset + length > attributes(disk, ino.0)?.size {
                    disk.set_size(ino.0, offset + length)?;
                }
                Ok(())
            };
            empty(reply, should_execute.and_then(|_| grow(disk)));
        });
    }
}
