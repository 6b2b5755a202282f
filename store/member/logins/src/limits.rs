//! The limits of passwords and logins.

/// The maximum number of threads that hash passwords. There is at most one thread per two cores.
/// Argon2id uses 19 MiB on each thread.
pub const HASHING_THREADS: usize = 4;

/// Added to the nice value of the threads that hash passwords. When all cores are busy, the value 5
/// gives such a thread a third of the CPU time that a thread with normal priority gets.
pub const HASHING_NICENESS: i32 = 5;

/// The maximum number of logins in one queue. A queue belongs to one trusted user at an address, or to
/// all untrusted users of an address. At 20 hashes per second, logins in a longer queue would time out.
/// A user is trusted at an address after a successful login from that address.
pub const HASHING_QUEUE_LENGTH: usize = 128;

/// The maximum number of active queues for untrusted users. The queues for trusted users have the
/// same limit. Queues take turns, so a login waits for at most one login of each other queue.
pub const HASHING_QUEUES: usize = 128;

/// The maximum length of a password. A login with a longer one fails, and the password is not hashed.
pub const PASSWORD_BYTES: usize = 512;

/// bcrypt uses at most this many bytes of a password.
pub const BCRYPT_BYTES: usize = 72;

/// A login with a longer user name is refused, unless a user with this name exists. etcd has no limit.
pub const USER_NAME_BYTES: usize = 512;

/// The maximum number of pairs of user and address whose failed logins are counted.
pub const THROTTLED_USERS: usize = 10_000;

/// The maximum number of addresses from which failed logins of untrusted users are counted.
pub const THROTTLED_NETWORKS: usize = 10_000;

/// The maximum number of pairs of user and address that count as trusted after a successful login.
pub const TRUSTED_USERS: usize = 10_000;
