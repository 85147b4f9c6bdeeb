//! The calls into libunbound. The types and their rules are those of `unbound.h` and libunbound(3).
#![expect(unsafe_code, reason = "calls a C library")]
use crate::{Config, Error, LIBRARY, Response, Security, c_string};
use std::{
    ffi::{CStr, c_char, c_int, c_void},
    io,
    os::fd::BorrowedFd,
    ptr::{self, NonNull},
    slice,
    sync::{LazyLock, Mutex, PoisonError},
};
use tokio::io::{Interest, unix::AsyncFd};

const CLASS_IN: c_int = 1;

/// The leading fields of `struct ub_result`. Only the library allocates one.
#[repr(C)]
struct RawResult {
    qname: *const c_char,
    qtype: c_int,
    qclass: c_int,
    data: *const *const c_char,
    len: *const c_int,
    canonname: *const c_char,
    rcode: c_int,
    answer_packet: *const u8,
    answer_len: c_int,
    havedata: c_int,
    nxdomain: c_int,
    secure: c_int,
    bogus: c_int,
    why_bogus: *const c_char,
}

/// A pointer to the opaque `struct ub_ctx`.
type Ctx = *mut c_void;
type Callback = unsafe extern "C" fn(*mut c_void, c_int, *mut RawResult);
type SetString = unsafe extern "C" fn(Ctx, *const c_char) -> c_int;

/// Receives the result of one query.
pub(crate) type OnResult = Box<dyn FnOnce(Result<Response, Error>) + Send>;

/// The functions of the library, each named as in C without the prefix `ub_`.
#[derive(Debug)]
struct Api {
    ctx_create: unsafe extern "C" fn() -> Ctx,
    ctx_delete: unsafe extern "C" fn(Ctx),
    ctx_async: unsafe extern "C" fn(Ctx, c_int) -> c_int,
    ctx_debugout: unsafe extern "C" fn(Ctx, *mut c_void) -> c_int,
    ctx_set_option: unsafe extern "C" fn(Ctx, *const c_char, *const c_char) -> c_int,
    ctx_set_fwd: SetString,
    ctx_add_ta: SetString,
    ctx_zone_remove: SetString,
    ctx_print_local_zones: unsafe extern "C" fn(Ctx) -> c_int,
    resolve_async: unsafe extern "C" fn(Ctx, *const c_char, c_int, c_int, *mut c_void, Callback, *mut c_int) -> c_int,
    resolve_free: unsafe extern "C" fn(*mut RawResult),
    fd: unsafe extern "C" fn(Ctx) -> c_int,
    process: unsafe extern "C" fn(Ctx) -> c_int,
    strerror: unsafe extern "C" fn(c_int) -> *const c_char,
    /// Keeps the functions mapped.
    _library: libloading::Library,
}

/// The library is loaded once and never unloaded.
static API: LazyLock<Result<Api, libloading::Error>> = LazyLock::new(Api::load);

/// Serialises the creation and deletion of contexts, which write the library's global variables.
static LIFECYCLE: Mutex<()> = Mutex::new(());

impl Api {
    fn load() -> Result<Self, libloading::Error> {
        // SAFETY: The library has no initialiser with preconditions. The version in its file name
        // fixes the signatures that the fields declare.
        unsafe {
            let library = libloading::Library::new(LIBRARY)?;
            Ok(Self {
                ctx_create: *library.get(b"ub_ctx_create")?,
                ctx_delete: *library.get(b"ub_ctx_delete")?,
                ctx_async: *library.get(b"ub_ctx_async")?,
                ctx_debugout: *library.get(b"ub_ctx_debugout")?,
                ctx_set_option: *library.get(b"ub_ctx_set_option")?,
                ctx_set_fwd: *library.get(b"ub_ctx_set_fwd")?,
                ctx_add_ta: *library.get(b"ub_ctx_add_ta")?,
                ctx_zone_remove: *library.get(b"ub_ctx_zone_remove")?,
                ctx_print_local_zones: *library.get(b"ub_ctx_print_local_zones")?,
                resolve_async: *library.get(b"ub_resolve_async")?,
                resolve_free: *library.get(b"ub_resolve_free")?,
                fd: *library.get(b"ub_fd")?,
                process: *library.get(b"ub_process")?,
                strerror: *library.get(b"ub_strerror")?,
                _library: library,
            })
        }
    }

    /// Turns a return code into a result.
    fn check(&self, operation: &str, code: c_int) -> Result<(), Error> {
        if code == 0 {
            return Ok(());
        }
        // SAFETY: `ub_strerror` returns a static string for every code.
        let reason = unsafe { CStr::from_ptr((self.strerror)(code)) };
        Err(Error::Failed { operation: operation.to_owned(), reason: reason.to_string_lossy().into_owned() })
    }
}

/// An owned `struct ub_ctx` whose configuration is final.
#[derive(Debug)]
pub(crate) struct RawContext {
    api: &'static Api,
    ctx: NonNull<c_void>,
}

// SAFETY: A context is not bound to a thread.
unsafe impl Send for RawContext {}
// SAFETY: A context has its own locks, and libunbound(3) allows several threads to use it at once.
unsafe impl Sync for RawContext {}

/// The callback data that the library holds for us while a query is pending.
struct PendingQuery {
    api: &'static Api,
    on_result: OnResult,
}

impl RawContext {
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let api = API.as_ref();
        let api = api.map_err(|e| Error::NotInstalled(e.to_string()))?;
        let lifecycle = LIFECYCLE.lock().unwrap_or_else(PoisonError::into_inner);
        // SAFETY: The function has no preconditions.
        let ctx = NonNull::new(unsafe { (api.ctx_create)() });
        let ctx = ctx.ok_or_else(io::Error::last_os_error)?;
        let context = Self { api, ctx };
        let configured = context.configure(config);
        // Dropping the context after an error takes the lock again.
        drop(lifecycle);
        configured.map(|()| context)
    }

    fn configure(&self, config: &Config) -> Result<(), Error> {
        let api = self.api;
        let ctx = self.ctx.as_ptr();
        let forwarder = format!("{}@{}", config.forwarder.ip(), config.forwarder.port());
        // SAFETY: The context is live. Each string lives until its call returns, and the library
        // copies what it keeps. A null stream is the documented way to switch the log off.
        unsafe {
            let set = |function: SetString, value: &str| api.check(value, function(ctx, c_string(value)?.as_ptr()));
            api.check("disable the log", (api.ctx_debugout)(ctx, ptr::null_mut()))?;
            // By default the library would fork a process for asynchronous queries.
            api.check("use a thread", (api.ctx_async)(ctx, 1))?;
            for (name, value) in &config.options {
                let key = c_string(&format!("{name}:"))?;
                let value = c_string(value)?;
                let code = (api.ctx_set_option)(ctx, key.as_ptr(), value.as_ptr());
                api.check(name, code)?;
            }
            set(api.ctx_set_fwd, &forwarder)?;
            for anchor in &config.trust_anchors {
                set(api.ctx_add_ta, anchor)?;
            }
            // The library exports no function that only finalises the configuration. This one
            // finalises it first, and then prints to the log, which is off.
            api.check("apply the settings", (api.ctx_print_local_zones)(ctx))?;
            for zone in config.forwarded_local_zones {
                set(api.ctx_zone_remove, zone)?;
            }
        }
        Ok(())
    }

    /// Starts a query. `on_result` is called from [`Self::process_results`], and is leaked if the
    /// context is dropped before that.
    pub(crate) fn submit(&self, name: &CStr, record_type: u16, on_result: OnResult) -> Result<(), Error> {
        let api = self.api;
        let query = Box::into_raw(Box::new(PendingQuery { api, on_result }));
        // SAFETY: The context is live and copies the name. `complete` expects exactly this pointer.
        let code = unsafe {
            (api.resolve_async)(
                self.ctx.as_ptr(),
                name.as_ptr(),
                record_type.into(),
                CLASS_IN,
                query.cast(),
                complete,
                ptr::null_mut(),
            )
        };
        if code != 0 {
            // SAFETY: The query did not reach the library's thread, so its callback never runs.
            drop(unsafe { Box::from_raw(query) });
        }
        api.check("start a query", code)
    }

    /// Registers with the current runtime the descriptor that is readable while results wait.
    pub(crate) fn result_fd(&self) -> io::Result<AsyncFd<BorrowedFd<'_>>> {
        // SAFETY: The context keeps its descriptor open until it is deleted, and the result borrows
        // the context.
        unsafe {
            let fd = BorrowedFd::borrow_raw((self.api.fd)(self.ctx.as_ptr()));
            Ok(AsyncFd::register_with_interest(fd, Interest::READABLE)?)
        }
    }

    /// Runs the callbacks of all finished queries, without waiting for others.
    pub(crate) fn process_results(&self) -> Result<(), Error> {
        // SAFETY: The context is live.
        let code = unsafe { (self.api.process)(self.ctx.as_ptr()) };
        self.api.check("read results", code)
    }
}

impl Drop for RawContext {
    fn drop(&mut self) {
        let _lifecycle = LIFECYCLE.lock().unwrap_or_else(PoisonError::into_inner);
        // SAFETY: The context is live, and nobody else refers to it. This joins its thread.
        unsafe { (self.api.ctx_delete)(self.ctx.as_ptr()) }
    }
}

/// The callback of every query.
///
/// # Safety
/// `query` comes from [`RawContext::submit`] and is passed only once. If `code` is 0, `result` is a
/// result that the callee owns.
unsafe extern "C" fn complete(query: *mut c_void, code: c_int, result: *mut RawResult) {
    // SAFETY: The caller guarantees that `query` is the box from `submit`, and passes it only once.
    let PendingQuery { api, on_result } = *unsafe { Box::from_raw(query.cast()) };
    on_result(api.check("resolve", code).map(|()| {
        // SAFETY: The code is 0, so the result is valid until it is freed here.
        unsafe {
            let response = copy_response(&*result);
            (api.resolve_free)(result);
            response
        }
    }));
}

/// # Safety
/// The library made `result`, so each of its pointers is null or valid.
unsafe fn copy_response(result: &RawResult) -> Response {
    let message = match usize::try_from(result.answer_len) {
        Ok(length) if !result.answer_packet.is_null() => {
            // SAFETY: The packet has `answer_len` bytes.
            unsafe { slice::from_raw_parts(result.answer_packet, length) }.to_vec()
        }
        _ => Vec::new(),
    };
    let security = if result.bogus != 0 {
        let reason = (!result.why_bogus.is_null()).then(|| {
            // SAFETY: The reason is a C string.
            unsafe { CStr::from_ptr(result.why_bogus) }.to_string_lossy()
        });
        Security::Bogus(reason.unwrap_or_default().into_owned())
    } else if result.secure != 0 {
        Security::Secure
    } else {
        Security::Insecure
    };
    Response { message, security }
}
