package jsapi

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/errs"
)

// apiError returns an error with the JetStream status and error code of id, which client libraries match.
func apiError(id server.ErrorIdentifier, format string, args ...any) error {
	return &server.ApiError{Code: server.ApiErrors[id].Code, ErrCode: uint16(id), Description: fmt.Sprintf(format, args...)}
}

// unsupported rejects a value that JetStream accepts. The message starts with the name of the field.
func unsupported(field, why string) error {
	return apiError(server.JSBadRequestErr, "%.100s: not supported in the domain %s; %s", field, Domain, why)
}

// codeByRejection maps the error code and field of an applier's rejection to a JetStream error code.
var codeByRejection = map[[2]string]server.ErrorIdentifier{
	{string(errs.Conflict), "subjects"}:           server.JSStreamSubjectOverlapErr,
	{string(errs.Conflict), "filter_subject"}:     server.JSConsumerWQConsumerNotUniqueErr,
	{string(errs.TooLarge), "max_msg_size"}:       server.JSStreamMessageExceedsMaximumErr,
	{string(errs.QuotaExceeded), "max_consumers"}: server.JSMaximumConsumersLimitErr,
	{string(errs.NotFound), "queue"}:              server.JSConsumerNotFoundErr,
	{string(errs.NotFound), "group"}:              server.JSConsumerNotFoundErr,
}

// ErrorOf converts err into a JetStream API error.
func ErrorOf(err error) *server.ApiError {
	if apiErr, ok := errors.AsType[*server.ApiError](err); ok {
		return apiErr
	}

	e := errs.From(err)
	out := &server.ApiError{Code: 503, ErrCode: uint16(server.JSClusterNotAvailErr), Description: cmp.Or(e.Message, string(e.Code))}
	switch e.Code {
	case errs.NotFound:
		out.Code, out.ErrCode = 404, uint16(server.JSStreamNotFoundErr)
	case errs.InvalidArgument, errs.FailedPrecond, errs.TooLarge, errs.AlreadyExists, errs.Conflict:
		out.Code, out.ErrCode = 400, uint16(server.JSBadRequestErr)
	case errs.OutcomeUnknown:
		out.Code = 500 // nats.js 2 reports 503 like "no responders", which would mean that nothing was stored
	case errs.QuotaExceeded, errs.NoBinding:
		out.ErrCode = uint16(server.JSStreamStoreFailedF)
	case errs.Forbidden, errs.Unauthenticated:
		out.Code, out.ErrCode = 403, uint16(server.JSBadRequestErr)
	}

	for _, detail := range e.Details {
		if id, known := codeByRejection[[2]string{string(e.Code), detail.Field}]; known {
			out.Code, out.ErrCode = server.ApiErrors[id].Code, uint16(id)
		}
	}
	return out
}
