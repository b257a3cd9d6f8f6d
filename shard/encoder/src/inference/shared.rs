//! An ONNX Runtime session that many threads run at once, so that they share one copy of the weights.
//!
//! ONNX Runtime documents concurrent runs of a session as safe. `ort` offers none, because some GPU providers break
//! that promise, so this module calls the C API. Omma runs a GPU's session under a lock (`gpu::SharedGpu`).

#![allow(unsafe_code)]

use std::ffi::CString;
use std::ptr::{self, NonNull};
use std::sync::Arc;

use ort::AsPointer;
use ort::session::{Session, SessionInputValue};
use ort::value::{DynValue, Outlet, TensorRefMut};

use crate::error::BoxError;

/// A named input of a graph.
pub(crate) type Input<'a> = (&'a str, SessionInputValue<'a>);

/// A session, which its clones share.
#[derive(Clone)]
pub(crate) struct SharedSession(Arc<Session>);

impl SharedSession {
    pub(crate) fn new(session: Session) -> Self {
        Self(Arc::new(session))
    }

    pub(crate) fn inputs(&self) -> &[Outlet] {
        self.0.inputs()
    }

    pub(crate) fn outputs(&self) -> &[Outlet] {
        self.0.outputs()
    }

    /// Computes the output `name`, and passes it to `read`.
    pub(crate) fn run<T>(
        &self,
        inputs: &[Input<'_>],
        name: &str,
        read: impl FnOnce(&DynValue) -> Result<T, BoxError>,
    ) -> Result<T, BoxError> {
        let output = self.run_raw(inputs, name, None)?;
        // SAFETY: the run has created this value, and nothing else owns it. It is dropped before the session, whose
        // allocator it uses.
        let output = unsafe { DynValue::from_ptr(output, Some(self.0.allocator())) };
        read(&output)
    }

    /// Computes the output `name` into `output`, which must have its shape.
    pub(crate) fn run_into(
        &self,
        inputs: &[Input<'_>],
        name: &str,
        output: TensorRefMut<'_, i32>,
    ) -> Result<(), BoxError> {
        self.run_raw(inputs, name, Some(&output)).map(drop)
    }

    /// Returns the output, which is a new value unless `buffer` is given.
    fn run_raw(
        &self,
        inputs: &[Input<'_>],
        name: &str,
        buffer: Option<&TensorRefMut<'_, i32>>,
    ) -> Result<NonNull<ort::sys::OrtValue>, BoxError> {
        let names = inputs.iter().map(|(name, _)| CString::new(*name));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        let name_pointers: Vec<_> = names.iter().map(|name| name.as_ptr()).collect();
        let values: Vec<_> = inputs.iter().map(|(_, value)| value.ptr()).collect();
        let output_name = CString::new(name)?;
        let mut output = buffer.map_or(ptr::null_mut(), |buffer| buffer.ptr().cast_mut());

        // SAFETY: both arrays have one element for each input, and all pointers outlive the call. A `TensorRefMut` has
        // exclusive access to its memory. `ort` gives concurrent runs of a custom operator mutable references to the same
        // closure. Omma's closure is an `Fn`, so nothing is written through them.
        unsafe {
            ort::Error::result_from_status((ort::api().Run)(
                self.0.ptr().cast_mut(),
                ptr::null(),
                name_pointers.as_ptr(),
                values.as_ptr(),
                inputs.len(),
                &output_name.as_ptr(),
                1,
                &mut output,
            ))?;
        }
        Ok(NonNull::new(output).ok_or("the output is missing")?)
    }
}
