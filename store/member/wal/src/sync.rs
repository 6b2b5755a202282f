//! The locks, condition variables and threads of the log.
//!
//! In unit tests these are shuttle's types, so that `interleavings.rs` can test many interleavings of
//! the threads. Unit tests that open a log must run inside `shuttle`.

#[cfg(not(test))]
pub(crate) use {parking_lot::*, std::thread};

#[cfg(test)]
pub(crate) use {self::shuttle_sync::*, shuttle::thread};

/// The part of `parking_lot`'s API that the log uses, on top of shuttle's locks.
#[cfg(test)]
mod shuttle_sync {
    use std::ops::{Deref, DerefMut};

    use shuttle::sync;

    #[derive(Default)]
    pub(crate) struct Mutex<T>(sync::Mutex<T>);

    /// `None` only while [`Condvar::wait`] runs.
    pub(crate) struct MutexGuard<'a, T>(Option<sync::MutexGuard<'a, T>>);

    #[derive(Default)]
    pub(crate) struct Condvar(sync::Condvar);

    impl<T> Mutex<T> {
        pub fn new(value: T) -> Self {
            Self(sync::Mutex::new(value))
        }

        pub fn lock(&self) -> MutexGuard<'_, T> {
            MutexGuard(Some(self.0.lock().unwrap()))
        }
    }

    impl<T> Deref for MutexGuard<'_, T> {
        type Target = T;
        fn deref(&self) -> &T {
            self.0.as_ref().unwrap()
        }
    }

    impl<T> DerefMut for MutexGuard<'_, T> {
        fn deref_mut(&mut self) -> &mut T {
            self.0.as_mut().unwrap()
        }
    }

    impl Condvar {
        pub fn new() -> Self {
            Self::default()
        }

        pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
            let inner = guard.0.take().unwrap();
            guard.0 = Some(self.0.wait(inner).unwrap());
        }

        pub fn notify_one(&self) {
            self.0.notify_one();
        }
    }
}
