//! Rust support library for kleeblatt plugins. Copy this file next to your source. It has no dependencies.
//!
//! To write a plugin, implement `Plugin` for a type and export it with `kb::export!(TYPE);`.
#![allow(dead_code)] // most plugins use only a part of this file

use std::cell::UnsafeCell;
use std::marker::PhantomData;

/// A plugin reads its settings once, then evaluates messages one at a time.
pub trait Plugin: Sized {
    /// Creates the plugin from its settings, a map that may be empty. If it returns an error, the router reports it and does not load the plugin.
    fn new(settings: Value<'static>) -> Result<Self, String>;
    fn judge(&mut self, message: &Message) -> Verdict;
}

/// The plugin's decision on a message.
pub enum Verdict {
    Pass,
    /// Rejects the message. The client receives the error URI and the text.
    Refuse(String, String),
    /// Discards the message without notifying the client.
    Drop,
    /// Forwards the message with this payload. See `Writer`.
    Replace(Vec<u8>),
}

pub fn refuse(error: &str, text: impl Into<String>) -> Verdict {
    Verdict::Refuse(error.into(), text.into())
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Publish,
    Call,
    Testament,
}

/// A message as the client sent it.
pub struct Message<'a> {
    pub kind: Kind,
    pub session: u64,
    pub realm: &'a str,
    pub authid: &'a str,
    pub role: &'a str,
    pub uri: &'a str,
    pub options: &'a [u8],
    pub payload: &'a [u8],
}

/// The arguments of a message.
#[derive(Clone, Copy)]
pub struct Payload<'a> {
    pub args: List<'a>,
    all: &'a [u8],
}

/// A MessagePack value, read in place. Integers are `Int`, or `Uint` if they exceed `i64::MAX`.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    Nil,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Float(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
    List(List<'a>),
    Map(Map<'a>),
}

#[derive(Clone, Copy)]
pub struct List<'a> {
    len: usize,
    items: Reader<'a>,
}

#[derive(Clone, Copy)]
pub struct Map<'a>(List<'a>); // alternating keys and values

impl<'a> Message<'a> {
    /// Returns the arguments, or `None` if the client has encrypted them.
    pub fn payload(&self) -> Option<Payload<'a>> {
        let all = List {
            len: self.payload.len().min(1),
            items: Reader(self.payload.as_ptr(), PhantomData),
        };
        let args = match all.get(0) {
            None => all,
            Some(Value::List(args)) => args,
            _ => return None,
        };
        Some(Payload {
            args,
            all: self.payload,
        })
    }
}

impl<'a> Payload<'a> {
    /// Returns the keyword arguments. They follow the positional arguments, and skipping each of those costs a few steps.
    pub fn kwargs(&self) -> Map<'a> {
        let mut items = self.args.items;
        items.skip(self.args.len);
        let len = usize::from(items.0 < self.all.as_ptr_range().end);
        match (List { len, items }).get(0) {
            Some(Value::Map(kwargs)) => kwargs,
            _ => Map(List { len: 0, items }),
        }
    }

    /// Returns a copy of the payload with argument `i` replaced, for `Verdict::Replace`.
    pub fn with(&self, i: usize, value: Value) -> Vec<u8> {
        assert!(i < self.args.len, "argument {} is missing", i);
        let mut items = self.args.items;
        items.skip(i);
        self.put(items, value)
    }

    /// Like `with`, but replaces a keyword argument.
    pub fn with_key(&self, key: &str, value: Value) -> Vec<u8> {
        match self.kwargs().find(key) {
            Some(items) => self.put(items.next, value),
            None => panic!("keyword argument {} is missing", key),
        }
    }

    fn put(&self, mut old: Reader, value: Value) -> Vec<u8> {
        let start = old.0 as usize - self.all.as_ptr() as usize;
        let end = old.skip(1) as usize - self.all.as_ptr() as usize;
        let mut w = Writer(Vec::with_capacity(self.all.len() + 9));
        w.0.extend_from_slice(&self.all[..start]);
        w.value(value);
        w.0.extend_from_slice(&self.all[end..]);
        w.0
    }
}

impl<'a> Value<'a> {
    pub fn text(&self) -> Option<&'a str> {
        match self {
            Value::Text(t) => Some(t),
            _ => None,
        }
    }

    pub fn int(&self) -> Option<i64> {
        match self {
            Value::Int(n) => Some(*n),
            _ => None,
        }
    }
}

impl<'a> List<'a> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, i: usize) -> Option<Value<'a>> {
        self.iter().nth(i)
    }

    pub fn iter(&self) -> Items<'a> {
        Items {
            next: self.items,
            left: self.len,
            unread: 0,
        }
    }

    /// Returns the encoded items.
    fn bytes(&self) -> &'a [u8] {
        let mut items = self.items;
        let len = items.skip(self.len) as usize - self.items.0 as usize;
        unsafe { std::slice::from_raw_parts(self.items.0, len) }
    }
}

/// An iterator over a list. It skips the contents of a nested value only when the next item is requested.
pub struct Items<'a> {
    next: Reader<'a>,
    left: usize,
    unread: usize, // values to skip before the next item
}

impl<'a> Iterator for Items<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        if self.left == 0 {
            return None;
        }
        if self.unread > 0 {
            self.next.skip(self.unread);
        }
        self.left -= 1;
        let value = self.next.value();
        self.unread = match value {
            Value::List(inside) | Value::Map(Map(inside)) => inside.len,
            _ => 0,
        };
        Some(value)
    }

    fn nth(&mut self, n: usize) -> Option<Value<'a>> {
        let n = n.min(self.left);
        self.left -= n;
        self.unread += n;
        self.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<'a> Map<'a> {
    pub fn len(&self) -> usize {
        self.0.len / 2
    }

    pub fn get(&self, key: &str) -> Option<Value<'a>> {
        self.find(key)?.next()
    }

    /// Returns the position of a key's value.
    fn find(&self, key: &str) -> Option<Items<'a>> {
        let mut items = self.0.iter();
        while items.next()?.text() != Some(key) {
            items.left -= 1;
            items.unread += 1;
        }
        Some(items)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Value<'a>, Value<'a>)> {
        let mut items = self.0.iter();
        std::iter::from_fn(move || Some((items.next()?, items.next()?)))
    }
}

/// Indexed by a value's first byte: its size in bytes, plus 256 for each nested value. 0 if a length follows.
static SIZES: [u16; 256] = {
    let mut all = [1; 256];
    let mut kind = 0x80;
    while kind < 0xe0 {
        let small = kind as u16 & 15;
        all[kind] = match kind {
            0x80..=0x8f => 1 + 512 * small,
            0x90..=0x9f => 1 + 256 * small,
            0xa0..=0xbf => 1 + (kind as u16 & 31),
            0xc4..=0xc6 | 0xd9..=0xdf => 0,
            0xcc | 0xd0 => 2,
            0xcd | 0xd1 => 3,
            0xca | 0xce | 0xd2 => 5,
            0xcb | 0xcf | 0xd3 => 9,
            _ => 1,
        };
        kind += 1;
    }
    all
};

/// Reads consecutive values without validation. The router has checked that they are complete and that strings are UTF-8.
#[derive(Clone, Copy)]
struct Reader<'a>(*const u8, PhantomData<&'a [u8]>);

impl<'a> Reader<'a> {
    fn take(&mut self, n: usize) -> &'a [u8] {
        let taken = unsafe { std::slice::from_raw_parts(self.0, n) };
        self.0 = taken.as_ptr_range().end;
        taken
    }

    /// An unsigned number of 1, 2, 4 or 8 bytes.
    #[inline(always)]
    fn number(&mut self, n: usize) -> u64 {
        let at = self.take(n).as_ptr();
        unsafe {
            match n {
                1 => u64::from(*at),
                2 => u64::from(u16::from_be(at.cast::<u16>().read_unaligned())),
                4 => u64::from(u32::from_be(at.cast::<u32>().read_unaligned())),
                _ => u64::from_be(at.cast::<u64>().read_unaligned()),
            }
        }
    }

    /// Skips `n` values, including their contents, and returns the new position.
    fn skip(&mut self, mut n: usize) -> *const u8 {
        let mut at = self.0;
        while n > 0 {
            let kind = unsafe { *at };
            let size = usize::from(SIZES[usize::from(kind)]);
            n = n - 1 + (size >> 8);
            at = at.wrapping_add(size & 255);
            if size == 0 {
                let mut long = Reader(at.wrapping_add(1), PhantomData);
                let len = long.number(match kind {
                    0xc4 | 0xd9 => 1,
                    0xc6 | 0xdb | 0xdd | 0xdf => 4,
                    _ => 2,
                }) as usize;
                at = long.0;
                match kind {
                    0xdc | 0xdd => n += len,
                    0xde | 0xdf => n += 2 * len,
                    _ => at = at.wrapping_add(len),
                }
            }
        }
        self.0 = at;
        at
    }

    fn text(&mut self, n: usize) -> Value<'a> {
        Value::Text(unsafe { std::str::from_utf8_unchecked(self.take(n)) })
    }

    fn list(&self, len: usize) -> Value<'a> {
        Value::List(List { len, items: *self })
    }

    fn map(&self, len: usize) -> Value<'a> {
        Value::Map(Map(List {
            len: 2 * len,
            items: *self,
        }))
    }

    /// Reads the next value. After a list or map, the reader is positioned at its contents.
    #[inline(always)] // into its only caller, Items::next
    fn value(&mut self) -> Value<'a> {
        let kind = self.take(1)[0];
        let small = usize::from(kind);
        match kind {
            0x00..=0x7f => Value::Int(kind.into()),
            0x80..=0x8f => self.map(small & 15),
            0x90..=0x9f => self.list(small & 15),
            0xa0..=0xbf => self.text(small & 31),
            0xc2 | 0xc3 => Value::Bool(kind == 0xc3),
            0xc4..=0xc6 => {
                let n = self.number(1 << (kind - 0xc4)) as usize;
                Value::Bytes(self.take(n))
            }
            0xca => Value::Float(f32::from_bits(self.number(4) as u32).into()),
            0xcb => Value::Float(f64::from_bits(self.number(8))),
            0xcc => Value::Int(self.number(1) as i64),
            0xcd => Value::Int(self.number(2) as i64),
            0xce => Value::Int(self.number(4) as i64),
            0xcf => {
                let n = self.number(8);
                i64::try_from(n).map_or(Value::Uint(n), Value::Int)
            }
            0xd0 => Value::Int((self.number(1) as i8).into()),
            0xd1 => Value::Int((self.number(2) as i16).into()),
            0xd2 => Value::Int((self.number(4) as i32).into()),
            0xd3 => Value::Int(self.number(8) as i64),
            0xd9..=0xdb => {
                let n = self.number(1 << (kind - 0xd9)) as usize;
                self.text(n)
            }
            0xdc | 0xdd => {
                let n = self.number(2 << (kind - 0xdc)) as usize;
                self.list(n)
            }
            0xde | 0xdf => {
                let n = self.number(2 << (kind - 0xde)) as usize;
                self.map(n)
            }
            0xe0..=0xff => Value::Int((kind as i8).into()),
            _ => Value::Nil, // 0xc0; extension types never reach a plugin
        }
    }
}

/// Writes a payload for `Verdict::Replace`: a list of arguments and, if needed, a map of keyword arguments.
#[derive(Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    /// Starts a list. Write its items next.
    pub fn list(&mut self, len: usize) {
        self.head(0xdd, (len as u32).to_be_bytes());
    }

    /// Starts a map. Write alternating keys and values next.
    pub fn map(&mut self, len: usize) {
        self.head(0xdf, (len as u32).to_be_bytes());
    }

    pub fn value(&mut self, value: Value) {
        match value {
            Value::Nil => self.0.push(0xc0),
            Value::Bool(b) => self.0.push(0xc2 + u8::from(b)),
            Value::Int(n) if (-32..128).contains(&n) => self.0.push(n as u8),
            Value::Int(n) => self.head(0xd3, n.to_be_bytes()),
            Value::Uint(n) => self.head(0xcf, n.to_be_bytes()),
            Value::Float(f) => self.head(0xcb, f.to_bits().to_be_bytes()),
            Value::Text(t) => {
                self.head(0xdb, (t.len() as u32).to_be_bytes());
                self.0.extend_from_slice(t.as_bytes());
            }
            Value::Bytes(b) => {
                self.head(0xc6, (b.len() as u32).to_be_bytes());
                self.0.extend_from_slice(b);
            }
            Value::List(l) => {
                self.list(l.len());
                self.0.extend_from_slice(l.bytes());
            }
            Value::Map(m) => {
                self.map(m.len());
                self.0.extend_from_slice(m.0.bytes());
            }
        }
    }

    /// Stores the bytes directly, because copying a few bytes costs as many steps as copying hundreds.
    fn head<const N: usize>(&mut self, kind: u8, bytes: [u8; N]) {
        self.0.reserve(1 + N);
        let len = self.0.len();
        unsafe {
            let at = self.0.as_mut_ptr().add(len);
            at.write(kind);
            at.add(1).cast::<[u8; N]>().write(bytes);
            self.0.set_len(len + 1 + N);
        }
    }
}

#[link(wasm_import_module = "kb")]
extern "C" {
    #[link_name = "log"]
    fn kb_log(at: *const u8, len: usize);
    #[link_name = "now"]
    fn kb_now() -> i64;
    #[link_name = "count"]
    fn kb_count(at: *const u8, len: usize, n: i64);
}

/// Writes a line to the router's log.
pub fn log(text: &str) {
    unsafe { kb_log(text.as_ptr(), text.len()) }
}

/// Returns the time of the message, in Unix milliseconds.
pub fn now() -> i64 {
    unsafe { kb_now() }
}

/// Adds to a custom counter in the router's metrics. A plugin can have up to 32 counters.
pub fn count(name: &str, n: i64) {
    unsafe { kb_count(name.as_ptr(), name.len(), n) }
}

// The rest of this file implements the ABI.

/// Plugins are single-threaded.
pub struct Only<T>(pub UnsafeCell<T>);
unsafe impl<T> Sync for Only<T> {}

static BUFFER: Only<Vec<u64>> = Only(UnsafeCell::new(Vec::new()));

/// The buffer for messages and verdicts. It is reallocated when it has to grow.
pub fn buffer(size: usize) -> *mut u8 {
    let b = unsafe { &mut *BUFFER.0.get() };
    if b.capacity() * 8 < size {
        *b = Vec::new(); // free the old buffer first; its contents are not needed
        b.reserve_exact((size + 7) / 8);
    }
    b.as_mut_ptr().cast()
}

fn answer(verdict: i64, bytes: &[u8]) -> i64 {
    unsafe { buffer(bytes.len()).copy_from(bytes.as_ptr(), bytes.len()) };
    verdict << 32 | bytes.len() as i64
}

pub fn init<P: Plugin>(plugin: &Only<Option<P>>, len: usize) -> i64 {
    std::panic::set_hook(Box::new(|defect| log(&defect.to_string())));
    let settings = unsafe { std::slice::from_raw_parts(buffer(0), len) }.to_vec();
    let items = Reader(settings.leak().as_ptr(), PhantomData);
    match P::new(List { len: 1, items }.get(0).unwrap()) {
        Ok(p) => unsafe { *plugin.0.get() = Some(p) },
        Err(text) => return answer(1, text.as_bytes()),
    }
    0
}

/// The layout in which the router writes a message. Strings are pairs of address and length.
#[repr(C)]
struct Header {
    kind: u32,
    session: u64,
    texts: [(u32, u32); 6],
}

pub fn message<P: Plugin>(plugin: &Only<Option<P>>) -> i64 {
    let header = unsafe { &*buffer(0).cast::<Header>() };
    let bytes = |n: usize| {
        let (at, len) = header.texts[n];
        unsafe { std::slice::from_raw_parts(at as usize as *const u8, len as usize) }
    };
    let text = |n| unsafe { std::str::from_utf8_unchecked(bytes(n)) }; // the router has checked them
    let message = Message {
        kind: [Kind::Publish, Kind::Call, Kind::Testament][header.kind as usize - 1],
        session: header.session,
        realm: text(0),
        authid: text(1),
        role: text(2),
        uri: text(3),
        options: bytes(4),
        payload: bytes(5),
    };
    let plugin = unsafe { (*plugin.0.get()).as_mut().unwrap() };
    match plugin.judge(&message) {
        Verdict::Pass => 0,
        Verdict::Refuse(error, text) => answer(1, (error + " " + &text).as_bytes()),
        Verdict::Drop => answer(2, &[]),
        Verdict::Replace(payload) => answer(3, &payload),
    }
}

/// Exports the functions that the router calls.
macro_rules! export {
    ($plugin:ty) => {
        static PLUGIN: $crate::kb::Only<Option<$plugin>> =
            $crate::kb::Only(std::cell::UnsafeCell::new(None));
        #[no_mangle]
        pub extern "C" fn kb_abi() -> i32 {
            1
        }
        #[no_mangle]
        pub extern "C" fn kb_buffer(size: usize) -> *mut u8 {
            $crate::kb::buffer(size)
        }
        #[no_mangle]
        pub extern "C" fn kb_init(len: usize) -> i64 {
            $crate::kb::init(&PLUGIN, len)
        }
        #[no_mangle]
        pub extern "C" fn kb_message(_len: usize) -> i64 {
            $crate::kb::message(&PLUGIN)
        }
    };
}
pub(crate) use export;
