// Package ommav1 has the generated messages and stubs of Omma's gRPC API.
package ommav1
