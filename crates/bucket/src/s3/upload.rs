//! S3 multipart uploads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use aws_sdk_s3::types::{
    ChecksumAlgorithm, CompletedMultipartUpload, CompletedPart, MultipartUpload,
};
use bytes::Bytes;
use tokio::sync::OnceCell;
use world::bucket::{BucketError, Upload, check_part_size};
use world::clock::LocalFuture;
use world::sync::lock;

use super::write::put_request;
use super::{S3, Store};

/// Uploads up to this size stay in the bucket's default storage class. Colder classes charge for a
/// minimum size and duration, and the broker may soon merge segments this small.
const DEFAULT_CLASS_BYTES_MAX: usize = 4 << 20;

/// A multipart upload. It is created in the store when the first part is added.
pub(super) struct S3Upload {
    s3: S3,
    key: Arc<str>,
    /// The upload ID, once the upload is created.
    id: Arc<OnceCell<String>>,
    state: Arc<Mutex<UploadState>>,
}

/// The upload's state in the store.
#[derive(Clone, Default)]
struct UploadState {
    parts: BTreeMap<usize, CompletedPart>,
    bytes: usize,
}

impl S3Upload {
    pub(super) fn new(s3: S3, key: &str) -> Self {
        Self { s3, key: key.into(), id: Arc::default(), state: Arc::default() }
    }
}

impl Upload for S3Upload {
    fn add_part(&self, index: usize, part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let (key, state) = (Arc::clone(&self.key), Arc::clone(&self.state));
        let id = Arc::clone(&self.id);
        self.s3.request(move |store, client| async move {
            check_part_size(&key, &part)?;
            let id = id.get_or_try_init(|| create_upload(&store, &client, &key)).await?;
            let len = part.len();
            let part = upload_part(&store, &client, &key, id, (index + 1, part)).await?;
            let part = part.ok_or_else(|| BucketError::NotFound(key.to_string()))?;
            let mut state = lock(&state);
            state.parts.insert(index, part);
            state.bytes = state.parts.len() * len;
            Ok(())
        })
    }

    fn finish(&self, last_part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let UploadState { parts, bytes } = lock(&self.state).clone();
        assert!(parts.keys().copied().eq(0..parts.len()), "no part of an object is missing");
        let mut parts: Vec<CompletedPart> = parts.into_values().collect();
        let key = Arc::clone(&self.key);
        let id = if parts.is_empty() { None } else { self.id.get().cloned() };
        let Some(id) = id else {
            return self.s3.request(move |store, client| async move {
                upload_whole(&store, &client, &key, last_part).await
            });
        };
        self.s3.request(move |store, client| async move {
            let len = bytes + last_part.len();
            if !last_part.is_empty() {
                let number = parts.len() + 1;
                match upload_part(&store, &client, &key, &id, (number, last_part)).await? {
                    Some(part) => parts.push(part),
                    None => return check_completed(&store, &client, &key, len).await,
                }
            }
            let completed = CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
            let complete = client.complete_multipart_upload().bucket(&store.name);
            let complete = complete.key(store.key(&key)).upload_id(&id).multipart_upload(completed);
            match complete.send().await {
                Ok(_) => Ok(()),
                Err(error) if error.code() == Some(NO_SUCH_UPLOAD) => {
                    check_completed(&store, &client, &key, len).await
                }
                Err(error) => Err(store.map_error(&error, "s3:PutObject", &key)),
            }
        })
    }

    fn abort(&self) -> LocalFuture<Result<(), BucketError>> {
        let Some(id) = self.id.get().cloned() else { return Box::pin(async { Ok(()) }) };
        let key = Arc::clone(&self.key);
        self.s3.request(move |store, client| async move {
            let key = store.key(&key);
            abort_upload(&store, &client, &key, &id).await.map(|_| ())
        })
    }
}

/// One cleanup run stops listing after this many uploads; the next run handles the rest.
const LISTED_UPLOADS_MAX: usize = 10_000;
const NO_SUCH_UPLOAD: &str = "NoSuchUpload";

/// Uploads an object that has only one part, in one request.
async fn upload_whole(
    store: &Store,
    client: &Client,
    key: &str,
    bytes: Bytes,
) -> Result<(), BucketError> {
    let is_large = bytes.len() > DEFAULT_CLASS_BYTES_MAX;
    let class = if is_large { store.access.storage_class.clone() } else { None };
    let response = put_request(store, client, key, bytes).set_storage_class(class).send().await;
    response.map(drop).map_err(|error| store.map_error(&error, "s3:PutObject", key))
}

async fn create_upload(store: &Store, client: &Client, key: &str) -> Result<String, BucketError> {
    let create = client.create_multipart_upload().bucket(&store.name).key(store.key(key));
    // Declare the algorithm, or the store rejects the checksums of the parts.
    let algorithm = store.access.has_checksums.then_some(ChecksumAlgorithm::Crc32);
    // The parts inherit the encryption and the class, and must not repeat them.
    let create = create
        .set_checksum_algorithm(algorithm)
        .set_server_side_encryption(store.access.encryption.clone())
        .set_ssekms_key_id(store.access.kms_key_id.clone())
        .set_storage_class(store.access.storage_class.clone());
    let created = create.send().await;
    let created = created.map_err(|error| store.map_error(&error, "s3:PutObject", key))?;
    created
        .upload_id
        .ok_or_else(|| BucketError::Unavailable(format!("{store} returned no upload id").into()))
}

/// Uploads a part with its number. Returns `None` if the upload no longer exists.
async fn upload_part(
    store: &Store,
    client: &Client,
    key: &str,
    id: &str,
    (number, part): (usize, Bytes),
) -> Result<Option<CompletedPart>, BucketError> {
    let number = i32::try_from(number).unwrap_or(i32::MAX);
    let upload = client.upload_part().bucket(&store.name).key(store.key(key)).upload_id(id);
    match upload.part_number(number).body(ByteStream::from(part)).send().await {
        Ok(response) => {
            let part = CompletedPart::builder().part_number(number).set_e_tag(response.e_tag);
            // The completion request must repeat the parts' checksums if they were sent, and must
            // omit them otherwise.
            let checksum = if store.access.has_checksums { response.checksum_crc32 } else { None };
            Ok(Some(part.set_checksum_crc32(checksum).build()))
        }
        Err(error) if error.code() == Some(NO_SUCH_UPLOAD) => Ok(None),
        Err(error) => Err(store.map_error(&error, "s3:PutObject", key)),
    }
}

/// Checks the outcome of an upload that no longer exists. It was either aborted, or completed by an
/// earlier attempt whose response was lost. In the latter case, the object exists with the full
/// length.
async fn check_completed(
    store: &Store,
    client: &Client,
    key: &str,
    len: usize,
) -> Result<(), BucketError> {
    let head = client.head_object().bucket(&store.name).key(store.key(key));
    let actual_len = match head.send().await {
        Ok(head) => head.content_length.and_then(|len| usize::try_from(len).ok()),
        // A HEAD response has no body, and therefore no error code.
        Err(error) if error.raw_response().is_some_and(|it| it.status().as_u16() == 404) => None,
        Err(error) => return Err(store.map_error(&error, "s3:GetObject", key)),
    };
    match actual_len == Some(len) {
        true => Ok(()),
        false => Err(BucketError::NotFound(key.to_owned())),
    }
}

/// Aborts one upload, given its full key including the prefix. Returns whether the upload still
/// existed.
async fn abort_upload(
    store: &Store,
    client: &Client,
    key: &str,
    upload_id: &str,
) -> Result<bool, BucketError> {
    let abort = client.abort_multipart_upload().bucket(&store.name).key(key).upload_id(upload_id);
    match abort.send().await {
        Ok(_) => Ok(true),
        // The upload was aborted or completed concurrently.
        Err(error) if error.code() == Some(NO_SUCH_UPLOAD) => Ok(false),
        Err(error) => Err(store.map_error(&error, "s3:AbortMultipartUpload", key)),
    }
}

/// Aborts the uploads under `prefix` that started before `before_ms`, and returns their number.
pub(super) async fn abort(
    store: Arc<Store>,
    client: Client,
    prefix: String,
    before_ms: i64,
) -> Result<usize, BucketError> {
    let prefix = store.key(&prefix);
    let mut uploads = list(&store, &client, &prefix, &prefix).await?;
    if uploads.is_empty() && !prefix.is_empty() && store.access.endpoint.is_some() {
        // MinIO treats a prefix as an exact key, but lists all uploads when there is none.
        uploads = match list(&store, &client, "", &prefix).await {
            // The credentials may be limited to the prefix.
            Err(BucketError::Refused(_)) => Vec::new(),
            response => response?,
        };
    }
    let mut aborted = 0;
    let mut result = Ok(());
    for upload in uploads {
        let [key, id] = [upload.key(), upload.upload_id()].map(Option::unwrap_or_default);
        let started_at = match upload.initiated {
            Some(initiated) => Some(initiated),
            // SeaweedFS omits the start time. An upload without parts uses no space.
            None => first_part_time(&store, &client, key, id).await?,
        };
        if started_at
            .and_then(|started_at| started_at.to_millis().ok())
            .is_some_and(|ms| ms < before_ms)
        {
            match abort_upload(&store, &client, key, id).await {
                Err(error @ BucketError::Refused(_)) => result = Err(error),
                existed => aborted += usize::from(existed?),
            }
        }
    }
    result.map(|()| aborted)
}

/// Lists the uploads under `request_prefix`, and keeps those whose key starts with `prefix`.
async fn list(
    store: &Store,
    client: &Client,
    request_prefix: &str,
    prefix: &str,
) -> Result<Vec<MultipartUpload>, BucketError> {
    let (mut uploads, mut markers) = (Vec::new(), (None, None));
    loop {
        let list = client.list_multipart_uploads().bucket(&store.name).prefix(request_prefix);
        let page = list
            .set_key_marker(markers.0.clone())
            .set_upload_id_marker(markers.1.clone())
            .send()
            .await;
        let page =
            page.map_err(|error| store.map_error(&error, "s3:ListBucketMultipartUploads", ""))?;
        let has_prefix =
            |upload: &MultipartUpload| upload.key().is_some_and(|key| key.starts_with(prefix));
        uploads.extend(page.uploads.into_iter().flatten().filter(has_prefix));
        let next = (page.next_key_marker, page.next_upload_id_marker);
        let advances = next != markers && next != (None, None);
        if page.is_truncated != Some(true) || !advances || uploads.len() >= LISTED_UPLOADS_MAX {
            return Ok(uploads);
        }
        markers = next;
    }
}

/// Returns the time at which the first part of an upload was written, if it has one.
async fn first_part_time(
    store: &Store,
    client: &Client,
    key: &str,
    id: &str,
) -> Result<Option<DateTime>, BucketError> {
    match client.list_parts().bucket(&store.name).key(key).upload_id(id).send().await {
        Ok(response) => Ok(response.parts().first().and_then(|part| part.last_modified)),
        Err(error) if error.code() == Some(NO_SUCH_UPLOAD) => Ok(None),
        Err(error) => Err(store.map_error(&error, "s3:ListMultipartUploadParts", key)),
    }
}

#[cfg(test)]
#[path = "upload_test.rs"]
mod tests;
