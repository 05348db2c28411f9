//! The XDP program that passes every frame of a device to an `AF_XDP` socket.

use std::{
    ffi::c_long,
    io,
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
};

use crate::checked;

// Commands, types and numbers of `linux/bpf.h`.
const MAP_CREATE: c_long = 0;
const MAP_UPDATE_ELEM: c_long = 2;
const PROG_LOAD: c_long = 5;
const LINK_CREATE: c_long = 28;
const MAP_TYPE_XSKMAP: u32 = 17;
const PROG_TYPE_XDP: u32 = 6;
const ATTACH_TYPE_XDP: u32 = 37;
const FUNC_REDIRECT_MAP: i32 = 51;
const XDP_PASS: i32 = 2;

/// Where the program runs. The values are the flags of `linux/if_link.h`.
#[derive(Clone, Copy)]
pub(crate) enum Mode {
    /// In the kernel's common receive path, which works with every device.
    Generic = 2,
    /// In the device's driver.
    Driver = 4,
}

#[repr(C)]
struct Instruction {
    code: u8,
    /// The source register in the high four bits, and the destination register in the low ones.
    registers: u8,
    offset: i16,
    immediate: i32,
}

/// Returns `return bpf_redirect_map(map, 0, XDP_PASS)`. The link has one queue and no other traffic
/// that matters, so the program need not look at the frame.
fn program(map: RawFd) -> [Instruction; 6] {
    [
        // r1 = map. This load takes two slots, and source register 1 marks a map's descriptor.
        (0x18, 0x11, map),
        (0, 0, 0),
        // r2 = 0; r3 = XDP_PASS
        (0xb7, 2, 0),
        (0xb7, 3, XDP_PASS),
        // call; exit
        (0x85, 0, FUNC_REDIRECT_MAP),
        (0x95, 0, 0),
    ]
    .map(|(code, registers, immediate)| Instruction {
        code,
        registers,
        offset: 0,
        immediate,
    })
}

#[repr(C)]
struct MapUpdate {
    map: u32,
    padding: u32,
    key: u64,
    value: u64,
}

#[repr(C)]
struct ProgramLoad {
    kind: u32,
    count: u32,
    instructions: u64,
    licence: u64,
}

/// Redirects the frames of the device with index `device` to `socket`, until the result is dropped.
pub(crate) fn attach(device: u32, socket: RawFd, mode: Mode) -> io::Result<OwnedFd> {
    // The fields are the type, the sizes of a key and a value, and the number of entries.
    let map = create("an XSKMAP", MAP_CREATE, &[MAP_TYPE_XSKMAP, 4, 4, 1])?;
    let key = 0_u32;
    let update = MapUpdate {
        map: map.as_raw_fd() as u32,
        padding: 0,
        key: &raw const key as u64,
        value: &raw const socket as u64,
    };
    bpf("adding the socket to the XSKMAP", MAP_UPDATE_ELEM, &update)?;
    let instructions = program(map.as_raw_fd());
    let load = ProgramLoad {
        kind: PROG_TYPE_XDP,
        count: instructions.len() as u32,
        instructions: instructions.as_ptr() as u64,
        licence: c"Apache-2.0".as_ptr() as u64,
    };
    let program = create("loading the XDP program", PROG_LOAD, &load)?;
    let link = [
        program.as_raw_fd() as u32,
        device,
        ATTACH_TYPE_XDP,
        mode as u32,
    ];
    create("attaching the XDP program", LINK_CREATE, &link)
}

/// Calls `bpf`. `attributes` are the first fields of the command's part of `bpf_attr`.
fn bpf<T>(what: &str, command: c_long, attributes: &T) -> io::Result<c_long> {
    // SAFETY: these commands only read the attributes and the memory that they point to.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, attributes, size_of::<T>()) };
    checked(what, result)
}

/// Calls `bpf` with a command that returns a descriptor.
fn create<T>(what: &str, command: c_long, attributes: &T) -> io::Result<OwnedFd> {
    let descriptor = bpf(what, command, attributes)?;
    // SAFETY: the descriptor is new, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) })
}
