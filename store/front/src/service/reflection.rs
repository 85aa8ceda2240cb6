//! gRPC server reflection, for clients such as `grpcurl` that do not have the `.proto` files.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use prost_reflect::FileDescriptor;
use synod_api::reflection as pb;
use synod_api::reflection::server_reflection_request::MessageRequest;
use synod_api::reflection::server_reflection_response::MessageResponse;

use super::decode;
use crate::call::payload::Payload;
use crate::call::stream::{Inbox, Outbox};
use crate::status::{Code, Status};

/// Answers requests in order.
pub(super) async fn serve(mut inbox: Inbox, outbox: Outbox) -> Result<(), Status> {
    while let Some(body) = inbox.next().await? {
        let request: pb::ServerReflectionRequest = decode(body)?;
        let reply = pb::ServerReflectionResponse {
            valid_host: request.host.clone(),
            message_response: Some(answer(request.message_request.as_ref())),
            original_request: Some(request),
        };
        outbox.send(Payload::encode(&reply)).await;
    }
    Ok(())
}

fn answer(request: Option<&MessageRequest>) -> MessageResponse {
    let pool = synod_api::descriptors();
    match request {
        Some(MessageRequest::ListServices(_)) => {
            let service = pool
                .services()
                .map(|service| pb::ServiceResponse { name: service.full_name().to_owned() });
            MessageResponse::ListServicesResponse(pb::ListServiceResponse {
                service: service.collect(),
            })
        }
        Some(MessageRequest::FileByFilename(name)) => match pool.get_file_by_name(name) {
            Some(file) => with_imports(&file),
            None => missing(&format!("file {name}")),
        },
        Some(MessageRequest::FileContainingSymbol(symbol)) => match file_of(symbol) {
            Some(file) => with_imports(&file),
            None => missing(&format!("symbol {symbol}")),
        },
        // The API declares no protobuf extensions.
        Some(MessageRequest::AllExtensionNumbersOfType(name)) => match pool
            .get_message_by_name(name)
        {
            Some(_) => MessageResponse::AllExtensionNumbersResponse(pb::ExtensionNumberResponse {
                base_type_name: name.clone(),
                extension_number: Vec::new(),
            }),
            None => missing(&format!("type {name}")),
        },
        Some(MessageRequest::FileContainingExtension(extension)) => missing(&format!(
            "extension {} of {}",
            extension.extension_number, extension.containing_type
        )),
        None => MessageResponse::ErrorResponse(pb::ErrorResponse {
            error_code: Code::InvalidArgument as i32,
            error_message: "the request is empty".to_owned(),
        }),
    }
}

/// The file that declares a message, an enum, a service, or a member of one.
fn file_of(symbol: &str) -> Option<FileDescriptor> {
    let pool = synod_api::descriptors();
    let declared = |name: &str| {
        let message = pool.get_message_by_name(name).map(|found| found.parent_file());
        let service = || pool.get_service_by_name(name).map(|found| found.parent_file());
        let enumeration = || pool.get_enum_by_name(name).map(|found| found.parent_file());
        message.or_else(service).or_else(enumeration)
    };
    declared(symbol).or_else(|| symbol.rsplit_once('.').and_then(|(parent, _)| declared(parent)))
}

/// Returns the descriptors of a file and of all files that it imports, directly or not.
fn with_imports(file: &FileDescriptor) -> MessageResponse {
    let mut seen = BTreeSet::new();
    let mut files = Vec::new();
    let mut waiting = vec![file.clone()];
    while let Some(file) = waiting.pop() {
        let is_new = seen.insert(file.name().to_owned());
        if is_new {
            files.push(Bytes::from(file.file_descriptor_proto().encode_to_vec()));
            waiting.extend(file.dependencies());
        }
    }
    MessageResponse::FileDescriptorResponse(pb::FileDescriptorResponse {
        file_descriptor_proto: files,
    })
}

fn missing(what: &str) -> MessageResponse {
    MessageResponse::ErrorResponse(pb::ErrorResponse {
        error_code: Code::NotFound as i32,
        error_message: format!("not found: {what}"),
    })
}
