//! Writes a client and a server for each service. They have tonic's names, but only the settings that Omma uses. Each
//! RPC is one call into `proto/src/stubs`.

use prost_build::{Comments, Method, Service, ServiceGenerator};

pub struct Stubs {
    /// The protobuf package whose services are written.
    pub package: &'static str,
    /// The path of `omma-proto`, as seen from the generated code.
    pub runtime: &'static str,
}

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, code: &mut String) {
        if service.package == self.package {
            code.push_str(&client(&service, self.runtime));
            code.push_str(&server(&service, self.runtime));
        }
    }
}

fn client(service: &Service, runtime: &str) -> String {
    let name = &service.name;
    let module = snake_case(name);
    let docs = docs(&service.comments, 2);
    let methods: String = service
        .methods
        .iter()
        .map(|method| client_method(service, method))
        .collect();
    format!(
        "pub mod {module}_client {{
    use {runtime}::stubs::client;
    {runtime}::client_type! {{
{docs}        {name}Client
    }}
    impl<T: client::Transport> {name}Client<T> {{ {methods} }}
}}"
    )
}

fn client_method(service: &Service, method: &Method) -> String {
    let Method {
        name,
        input_type,
        output_type,
        ..
    } = method;
    let (request, conversion) = if method.client_streaming {
        (
            format!("IntoStreamingRequest<Message = super::{input_type}>"),
            "into_streaming_request",
        )
    } else {
        (format!("IntoRequest<super::{input_type}>"), "into_request")
    };
    let call = match (method.client_streaming, method.server_streaming) {
        (false, false) => format!("UnaryCall<'_, super::{output_type}>"),
        (true, false) => format!("Call<'_, super::{output_type}>"),
        (_, true) => format!("Call<'_, tonic::Streaming<super::{output_type}>>"),
    };
    format!(
        "\n{}pub fn {name}(&mut self, request: impl tonic::{request}) -> client::{call} {{
            client::{}(&mut self.0, {:?}, request.{conversion}())
        }}",
        docs(&method.comments, 0),
        kind(method),
        path(service, method),
    )
}

fn server(service: &Service, runtime: &str) -> String {
    let name = &service.name;
    let module = snake_case(name);
    let full_name = format!("{}.{}", service.package, service.proto_name);
    let docs = docs(&service.comments, 0);
    let methods: String = service.methods.iter().map(trait_method).collect();
    let route = |method: &Method| {
        format!(
            "{:?} => server::{}(service, limits, request, |service, request| Box::pin(service.{}(request))),",
            path(service, method),
            kind(method),
            method.name,
        )
    };
    let routes: String = service.methods.iter().map(route).collect();
    format!(
        "pub mod {module}_server {{
    use {runtime}::stubs::server;
    {docs}pub trait {name}: Send + Sync + 'static {{ {methods} }}
    {runtime}::server_type!({name}Server, {name}, {full_name:?});
    impl<S: {name}> {name}Server<S> {{
        fn route(&self, request: tonic::codegen::http::Request<tonic::body::Body>) -> server::Responding {{
            let service = self.service.clone();
            let limits = self.limits;
            match request.uri().path() {{ {routes} _ => server::unimplemented(), }}
        }}
    }}
}}"
    )
}

/// The method does not use `async_trait`, whose lifetime bounds keep the compiler from caching its proofs that a future
/// is `Send`. That doubled the time to compile `omma-shard`.
fn trait_method(method: &Method) -> String {
    let Method {
        name,
        proto_name,
        input_type,
        output_type,
        ..
    } = method;
    let request = if method.client_streaming {
        format!("tonic::Streaming<super::{input_type}>")
    } else {
        format!("super::{input_type}")
    };
    let (stream_type, response) = if method.server_streaming {
        let bounds =
            format!("tonic::codegen::tokio_stream::Stream<Item = Result<super::{output_type}, tonic::Status>>");
        (
            format!("type {proto_name}Stream: {bounds} + Send + 'static;"),
            format!("Self::{proto_name}Stream"),
        )
    } else {
        (String::new(), format!("super::{output_type}"))
    };
    format!(
        "{stream_type}\n{}fn {name}(&self, request: tonic::Request<{request}>)
            -> impl Future<Output = Result<tonic::Response<{response}>, tonic::Status>> + Send;",
        docs(&method.comments, 0),
    )
}

/// Returns the name of the functions in `proto/src/stubs` that send and serve `method`.
fn kind(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, false) => "client_streaming",
        (true, true) => "streaming",
    }
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name)
}

fn docs(comments: &Comments, indent_level: u8) -> String {
    let mut text = String::new();
    comments.append_with_indent(indent_level, &mut text);
    text
}

fn snake_case(name: &str) -> String {
    heck::AsSnakeCase(name).to_string()
}
