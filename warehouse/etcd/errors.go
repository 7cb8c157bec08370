package etcd

import (
	"cmp"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/access/accesstable"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/warehouse/etcd/internal/table"
)

// etcdErrors maps NekoQ's error codes to etcd's errors. Other codes have no counterpart in etcd, and keep
// their own message (see fallbackCodes).
var etcdErrors = map[errs.Code]error{
	errs.Compacted:        rpctypes.ErrGRPCCompacted,
	errs.FutureRevision:   rpctypes.ErrGRPCFutureRev,
	errs.LeaseNotFound:    rpctypes.ErrGRPCLeaseNotFound,
	errs.TooLarge:         rpctypes.ErrGRPCRequestTooLarge,
	errs.TooManyOps:       rpctypes.ErrGRPCTooManyOps,
	errs.DuplicateKey:     rpctypes.ErrGRPCDuplicateKey,
	errs.TooManyRequests:  rpctypes.ErrGRPCRequestTooManyRequests,
	errs.Exhausted:        rpctypes.ErrGRPCNoSpace,
	errs.QuotaExceeded:    rpctypes.ErrGRPCNoSpace,
	errs.StorageFull:      rpctypes.ErrGRPCNoSpace,
	errs.NoLeader:         rpctypes.ErrGRPCNoLeader,
	errs.OutcomeUnknown:   rpctypes.ErrGRPCTimeout,
	errs.DeadlineExceeded: rpctypes.ErrGRPCTimeout,
	errs.ShuttingDown:     rpctypes.ErrGRPCStopped,
	errs.Forbidden:        rpctypes.ErrGRPCPermissionDenied,
	errs.Unauthenticated:  rpctypes.ErrGRPCInvalidAuthToken,
	errs.Corrupt:          rpctypes.ErrGRPCCorrupt,
	errs.Canceled:         rpctypes.ErrGRPCCanceled,
}

// fallbackCodes has the gRPC codes of errors that etcd does not have.
var fallbackCodes = map[errs.Code]codes.Code{
	errs.InvalidArgument:  codes.InvalidArgument,
	errs.UnknownField:     codes.InvalidArgument,
	errs.NotFound:         codes.NotFound,
	errs.AlreadyExists:    codes.AlreadyExists,
	errs.RevisionMismatch: codes.FailedPrecondition,
	errs.Conflict:         codes.FailedPrecondition,
	errs.FailedPrecond:    codes.FailedPrecondition,
	errs.StaleToken:       codes.FailedPrecondition,
	errs.Unimplemented:    codes.Unimplemented,
	errs.Unavailable:      codes.Unavailable,
	errs.ServiceOff:       codes.Unavailable,
	errs.VersionTooOld:    codes.FailedPrecondition,
	errs.WatchReset:       codes.Unavailable,
	errs.WatcherTooSlow:   codes.ResourceExhausted,
}

// grpcError converts err to the gRPC status that the client gets. overrides take precedence over etcdErrors.
func grpcError(ctx context.Context, err error, overrides ...errorOverride) error {
	if err == nil {
		return nil
	}
	if ctxErr := ctx.Err(); ctxErr != nil {
		if grpcserver.Limited(ctx) && errors.Is(ctxErr, context.DeadlineExceeded) {
			return rpctypes.ErrGRPCTimeout
		}
		return status.FromContextError(ctxErr).Err()
	}
	if _, ok := status.FromError(err); ok {
		return err
	}

	// Prefer an errs.Error to a context error that it wraps, because it is more specific.
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
			return status.FromContextError(err).Err()
		}
		e = errs.From(err)
	}

	for _, o := range overrides {
		if o.code == e.Code {
			return o.err
		}
	}
	if e.Code == errs.TooLarge && len(e.Details) > 0 && e.Details[0].Field == errs.ResponseField {
		return status.Error(codes.ResourceExhausted, "etcdserver: "+e.Message) // etcd has no error for an oversized response
	}
	if etcdErr, ok := etcdErrors[e.Code]; ok {
		return etcdErr
	}
	return status.Error(cmp.Or(fallbackCodes[e.Code], codes.Unknown), "etcdserver: "+e.Message)
}

// errorOverride maps an error code to the etcd error that it means for one method.
type errorOverride struct {
	code errs.Code
	err  error
}

var (
	missingKey       = errorOverride{errs.NotFound, rpctypes.ErrGRPCKeyNotFound}
	leaseExists      = errorOverride{errs.AlreadyExists, rpctypes.ErrGRPCLeaseExist}
	leaseTTLTooLarge = errorOverride{errs.InvalidArgument, rpctypes.ErrGRPCLeaseTTLTooLarge}
	noMember         = errorOverride{errs.NotFound, rpctypes.ErrGRPCMemberNotFound}
	noQuorum         = errorOverride{errs.NoLeader, rpctypes.ErrGRPCUnhealthy}
	notLearner       = errorOverride{errs.Conflict, rpctypes.ErrGRPCMemberNotLearner}
	notReady         = errorOverride{errs.FailedPrecond, rpctypes.ErrGRPCLearnerNotReady}
	badTransferee    = errorOverride{errs.NotFound, rpctypes.ErrGRPCBadLeaderTransferee}
)

// Membership errors that etcd does not have.
var (
	errMemberStarted = status.Error(codes.Aborted, "etcdserver: a node joined as this member while the request was in progress; try again")
	errMemberInvalid = status.Error(codes.InvalidArgument, "etcdserver: member: invalid member ID or addresses")

	errTooManyMembers = status.Errorf(codes.FailedPrecondition,
		"etcdserver: members: a cluster can have at most %d, including added members that have not joined; remove an unused one",
		table.MaxAddedMembers)
)

// outcomeErrors maps the outcomes of auth and member commands to etcd's errors.
var outcomeErrors = [...]error{
	accesstable.OK:                   nil,
	accesstable.UserExists:           rpctypes.ErrGRPCUserAlreadyExist,
	accesstable.UserNotFound:         rpctypes.ErrGRPCUserNotFound,
	accesstable.RoleExists:           rpctypes.ErrGRPCRoleAlreadyExist,
	accesstable.RoleNotFound:         rpctypes.ErrGRPCRoleNotFound,
	accesstable.RoleNotGranted:       rpctypes.ErrGRPCRoleNotGranted,
	accesstable.PermissionNotGranted: rpctypes.ErrGRPCPermissionNotGranted,
	accesstable.InvalidManagement:    rpctypes.ErrGRPCInvalidAuthMgmt,
	accesstable.RootUserMissing:      rpctypes.ErrGRPCRootUserNotExist,
	accesstable.RootRoleMissing:      rpctypes.ErrGRPCRootRoleNotExist,
	table.MemberExists:               rpctypes.ErrGRPCMemberExist,
	table.MemberNotFound:             rpctypes.ErrGRPCMemberNotFound,
	table.MemberStarted:              errMemberStarted,
	table.MemberInvalid:              errMemberInvalid,
	table.AddressTaken:               rpctypes.ErrGRPCPeerURLExist,
	table.TooManyMembers:             errTooManyMembers,
}

func invalidCompare(field string, v int32) error {
	return status.Errorf(codes.InvalidArgument, "etcdserver: compare.%s: unknown value %d", field, v)
}
