//! The hub's HTTP routes: sign-in, the gRPC API as JSON, and the console.
