package errs

// Code is the stable, snake_case name of a kind of error. Codes are only ever
// appended.
type Code string

// The error codes. Table has the meaning, HTTP status and retry rule of each.
const (
	InvalidArgument   Code = "invalid_argument"
	UnknownField      Code = "unknown_field"
	BadPageToken      Code = "bad_page_token"
	FutureRevision    Code = "future_revision"
	Unauthenticated   Code = "unauthenticated"
	Forbidden         Code = "forbidden"
	NotFound          Code = "not_found"
	MethodNotAllowed  Code = "method_not_allowed"
	NotAcceptable     Code = "not_acceptable"
	AlreadyExists     Code = "already_exists"
	RevisionMismatch  Code = "revision_mismatch"
	Conflict          Code = "conflict"
	FailedPrecond     Code = "failed_precondition"
	Compacted         Code = "compacted"
	SessionExpired    Code = "session_expired"
	LeaseNotFound     Code = "lease_not_found"
	StaleToken        Code = "stale_token"
	TooLarge          Code = "too_large"
	UnsupportedMedia  Code = "unsupported_media_type"
	TooManyRequests   Code = "too_many_requests"
	Canceled          Code = "canceled"
	Internal          Code = "internal"
	Unimplemented     Code = "unimplemented"
	NoLeader          Code = "no_leader"
	OutcomeUnknown    Code = "outcome_unknown"
	DeadlineExceeded  Code = "deadline_exceeded"
	Unavailable       Code = "unavailable"
	ShuttingDown      Code = "shutting_down"
	ServiceOff        Code = "service_off"
	ClockMovedBack    Code = "clock_moved_back"
	Exhausted         Code = "exhausted"
	StorageFull       Code = "storage_full"
	Corrupt           Code = "corrupt"
	IdentityRefused   Code = "identity_refused"
	VersionTooOld     Code = "version_too_old"
	WatcherTooSlow    Code = "watcher_too_slow"
	ProtocolViolation Code = "protocol_violation"
	WatchReset        Code = "watch_reset"
	DuplicateKey      Code = "duplicate_key"
	QuotaExceeded     Code = "quota_exceeded"
	TooManyOps        Code = "too_many_operations"
	NotLeader         Code = "not_leader"
	RegisterAgain     Code = "register_again"
	NotReady          Code = "not_ready"
	NoBinding         Code = "no_binding"

	IdempotencyKeyReused Code = "idempotency_key_reused"
)

// Info is one row of the table of codes.
type Info struct {
	Code      Code
	Status    int  // HTTP status
	Retryable bool // the same request may be sent again unchanged
	Doc       string
}

// Table lists all codes in the order of the documentation.
var Table = []Info{
	{InvalidArgument, 400, false, "Invalid field, parameter or body."},
	{UnknownField, 400, false, "Unknown field or parameter."},
	{BadPageToken, 400, false, "The page token is invalid or belongs to another query."},
	{FutureRevision, 400, false, "The revision is newer than the store's current revision."},
	{Unauthenticated, 401, false, "Credentials are missing or invalid."},
	{Forbidden, 403, false, "Permission denied, reserved name, or cross-origin request."},
	{NotFound, 404, false, "Not found."},
	{MethodNotAllowed, 405, false, "The path does not support this method."},
	{NotAcceptable, 406, false, "None of the accepted content types is available."},
	{AlreadyExists, 409, false, "The resource already exists."},
	{RevisionMismatch, 409, false, "Revision mismatch."},
	{Conflict, 409, false, "The request conflicts with the current state."},
	{FailedPrecond, 412, false, "Precondition failed."},
	{Compacted, 410, false, "The revision has been compacted. Read again and watch from the new revision."},
	{SessionExpired, 409, false, "The client session is unknown or expired, so the outcome of its earlier requests is unknown."},
	{LeaseNotFound, 404, false, "The lease is unknown or expired."},
	{StaleToken, 409, false, "The fencing token is stale."},
	{TooLarge, 413, false, "The key, value, body or batch exceeds its limit."},
	{UnsupportedMedia, 415, false, "Unsupported content type or encoding."},
	{TooManyRequests, 429, true, "Too many requests. Retry after a delay."},
	{Canceled, 499, false, "The client cancelled the request."},
	{Internal, 500, false, "Internal server error. The server log has the cause under the request ID."},
	{Unimplemented, 501, false, "This server does not support the operation."},
	{NoLeader, 503, true, "This node has no leader, or is too far behind it. Nothing was changed."},
	{
		OutcomeUnknown,
		503,
		false,
		"The write may or may not have taken effect. Retry with the same Idempotency-Key (the Go client does the equivalent automatically), or read first.",
	},
	{DeadlineExceeded, 504, true, "Deadline exceeded. Nothing was changed."},
	{Unavailable, 503, true, "The server is temporarily unavailable."},
	{ShuttingDown, 503, true, "The server is shutting down. Use another node."},
	{ServiceOff, 503, false, "The service is disabled in this server's settings."},
	{ClockMovedBack, 503, true, "The clock moved back by more than the configured drift, so new IDs could be duplicates."},
	{Exhausted, 507, false, "A number range or quota is exhausted."},
	{StorageFull, 507, true, "The disk is full. Reads still work, and writes resume when space is freed."},
	{Corrupt, 500, false, "A file on the server is corrupt."},
	{IdentityRefused, 409, false, "The node's identity does not match the cluster's record of it."},
	{VersionTooOld, 409, false, "The node or cluster version is too old for this operation."},
	{WatcherTooSlow, 429, true, "The watcher fell too far behind. Resume from the last revision received."},
	{ProtocolViolation, 400, false, "The peer violated the protocol."},
	{WatchReset, 503, true, "The state was replaced by a snapshot. Read again and watch from the new revision."},
	{DuplicateKey, 400, false, "A transaction writes the same key twice."},
	{QuotaExceeded, 507, false, "A prefix quota or the store's size limit is exceeded. Deletes and compaction still work."},
	{TooManyOps, 400, false, "The transaction has too many operations."},
	{NotLeader, 409, false, "The caller does not hold the lock or lead the election."},
	{RegisterAgain, 404, false, "The node has no registration for this heartbeat. Register the instances again."},
	{NotReady, 503, true, "The node is still copying the requested data. Retry, or use another node."},
	{IdempotencyKeyReused, 422, false, "The Idempotency-Key was used for a different request."},
	{NoBinding, 409, true, "The topic has never had a binding, so no queue could store the message. Bind a queue, and publish again."},
}

var byCode = func() map[Code]Info {
	m := make(map[Code]Info, len(Table))
	for _, i := range Table {
		if _, dup := m[i.Code]; dup {
			panic("errs: duplicate code " + string(i.Code))
		}
		m[i.Code] = i
	}
	return m
}()

// InfoOf returns the Info for code, or the Info for Internal if code is unknown.
func InfoOf(code Code) Info {
	if i, ok := byCode[code]; ok {
		return i
	}
	return byCode[Internal]
}
