package replica

import (
	"context"
	"fmt"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Submit proposes a command on behalf of the caller in ctx, with the caller's identity, request ID and
// authorization guard. Inside Together, the command becomes one step of a combined command.
//
// An operation with the effect Write changes the state only once, so that a rejected request leaves
// nothing behind. Submit therefore rejects a request's second command. Join the two with Atomically, or
// see Continued.
func Submit(ctx context.Context, p Proposer, kind command.Kind, payload []byte) (Result, error) {
	if c, ok := p.(*createOnly); ok {
		return c.submit(ctx, kind, payload)
	}
	if s, _ := ctx.Value(stepKey{}).(*runningStep); s != nil {
		return s.submit(kind, payload)
	}
	if d := DraftOf(ctx); d != nil {
		return d.submit(ctx, kind, payload)
	}

	once := command.OnceFrom(ctx)
	if first := once.UsedBy(); first != 0 {
		return Result{}, errs.New(errs.Internal, "internal error: the request submitted command %#x after command %#x had taken effect; "+
			"its operation must use replica.Atomically or replica.Continued", uint16(kind), uint16(first))
	}

	caller := auth.FromContext(ctx)
	cmd := command.Command{Kind: kind, RequestID: command.RequestIDFrom(ctx), Payload: payload}
	caller.Sign(&cmd)

	var res Result
	err := caller.Permit.Submit(caller.Guard, func(guard *command.Guard) (err error) {
		guarded := guard.Over(cmd)
		if guarded.Key != nil {
			guarded = state.Idempotent(guarded)
		}
		res, err = p.Propose(ctx, guarded)
		return err
	})
	if err == nil && res.Changed {
		once.Use(kind)
	}
	return res, err
}

// SubmitFor is like Submit, but encodes the payload and decodes the result. Both are structs of a table package.
func SubmitFor[A any, P record.Pointer[A]](ctx context.Context, p Proposer, kind command.Kind, payload record.Fields) (A, Result, error) {
	res, err := Submit(ctx, p, kind, record.Encode(payload))
	if err != nil {
		return *new(A), res, err
	}
	decoded, err := record.Decode[A, P](res.Data)
	return decoded, res, err
}

// Continued returns the context for the later commands of a request that needs several. They carry no
// request ID, because each would otherwise be treated as a retry of the first.
//
// Such a request is not atomic. It must validate everything before its first command, report a later
// failure with Partial, and be listed with its reason in test/archtest.
func Continued(ctx context.Context) context.Context {
	return command.NewContext(ctx, command.RequestID{})
}

// Partial prefixes a request's error with what its earlier commands have done, such as "10 keys were
// deleted". It keeps the code and the details, and returns nil if err is nil.
func Partial(err error, done string, args ...any) error {
	if err == nil {
		return nil
	}
	failure := *errs.From(err)
	failure.Message = fmt.Sprintf(done, args...) + ", but the rest failed: " + failure.Message
	return &failure
}

// AsNode returns a context for commands that the node submits on its own behalf, even if a request
// triggered them. Their actor is "internal:name". They carry neither the caller's guard nor its request
// ID, which is reserved for the command that produces the caller's result.
func AsNode(ctx context.Context, name string) context.Context {
	if IsStep(ctx) {
		ctx = context.WithValue(ctx, stepKey{}, (*runningStep)(nil))
	}
	return command.NewContext(auth.NewContext(ctx, auth.Principal{Name: name, Door: "internal"}), command.RequestID{})
}

// ConsistencyOf returns Stale if stale is true, and Linearizable otherwise.
func ConsistencyOf(stale bool) Consistency {
	if stale {
		return Stale
	}
	return Linearizable
}
