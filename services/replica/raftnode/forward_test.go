package raftnode

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
)

func TestOutcomeEncodingRoundTrip(t *testing.T) {
	res := replica.Result{Index: 1 << 40, Revision: 7, Changed: true, Data: []byte("data")}
	refused := errs.Invalid("name", "x", "at least 3").With(errs.Detail{Help: "ask"})
	var b []byte
	b = appendOutcome(b, res, nil)
	b = appendOutcome(b, replica.Result{Index: 9}, refused)
	b = appendOutcome(b, replica.Result{}, errNotAccepted)
	b = appendOutcome(b, replica.Result{}, errors.New("plain"))
	r := outcomeReader{record.NewReader(b)}
	got, err := r.next()
	require.NoError(t, err)
	require.Equal(t, res, got)
	got, err = r.next()
	require.Equal(t, refused, errs.From(err))
	require.Equal(t, replica.Result{Index: 9}, got)
	_, err = r.next()
	require.ErrorIs(t, err, errNotAccepted)
	_, err = r.next()
	require.Equal(t, errs.Internal, errs.CodeOf(err))
	require.Zero(t, r.Len())
	require.False(t, r.Failed())
}

func TestCallErrorsSayWhetherSomethingWasSent(t *testing.T) {
	for code, taken := range map[errs.Code]bool{
		errs.Unavailable: false, errs.NoLeader: false, errs.ShuttingDown: false, errs.TooManyRequests: false,
		errs.OutcomeUnknown: true, errs.Canceled: true, errs.DeadlineExceeded: true, errs.Internal: true,
	} {
		err := classifyCallError(errs.New(code, "x"))
		require.Equal(t, !taken, errors.Is(err, errNotAccepted), code)
		if taken {
			require.Equal(t, errs.OutcomeUnknown, errs.CodeOf(err))
		}
	}
	require.Equal(t, errs.OutcomeUnknown, errs.CodeOf(finishAll(new(group.Batch), []byte{9}, nil)))
}

// The error of a retry never hides that an earlier attempt may have been applied.
func TestErrorsAfterAnUnknownOutcome(t *testing.T) {
	refused := errs.New(errs.RevisionMismatch, "the answer of the state, first or repeated")
	for _, c := range []struct {
		err            error
		sent, session  bool
		again, nowSent bool
		code           errs.Code
	}{
		{errNotAccepted, false, false, true, false, ""},
		{errNotAccepted, true, true, true, true, ""},
		{group.Unknown(nil), false, false, false, true, errs.OutcomeUnknown},
		{group.Unknown(nil), false, true, true, true, ""},
		{errs.New(errs.TooManyRequests, "full"), false, true, false, false, errs.TooManyRequests},
		{errs.New(errs.TooManyRequests, "full"), true, true, true, true, ""},
		{errs.New(errs.StorageFull, "full"), true, true, true, true, ""},
		{errs.New(errs.SessionExpired, "gone"), false, true, false, false, errs.SessionExpired},
		{errs.New(errs.SessionExpired, "gone"), true, true, false, true, errs.OutcomeUnknown},
		{refused, true, true, false, true, errs.RevisionMismatch},
	} {
		sent := c.sent
		again, err := shouldRetryWrite(c.err, &sent, c.session)
		require.Equal(t, c.again, again, "%v, sent %v", c.err, c.sent)
		require.Equal(t, c.nowSent, sent, "%v, sent %v", c.err, c.sent)
		if !again {
			require.Equal(t, c.code, errs.CodeOf(err), "%v, sent %v", c.err, c.sent)
		}
	}
}

func FuzzOutcomes(f *testing.F) {
	f.Add(appendOutcome(nil, replica.Result{Index: 3, Data: []byte("x")}, nil))
	f.Add(appendOutcome(nil, replica.Result{}, errs.Invalid("a", "b", "c")))
	f.Add([]byte{outcomeError, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Add([]byte{outcomeError, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		r := outcomeReader{record.NewReader(b)}
		for r.Len() > 0 && !r.Failed() {
			_, _ = r.next()
		}
	})
}

// A response is fetched once, in chunks, and then deleted. Responses that are never fetched stay within
// the memory limit.
func TestLargeResponsesAreStoredUntilFetched(t *testing.T) {
	var a responseStore
	data := make([]byte, 2*responseChunkBytes+1)
	for i := range data {
		data[i] = byte(i * 7)
	}
	announced := func(b []byte) (id, size uint64) {
		require.Equal(t, outcomeChunked, b[0])
		r := outcomeReader{record.NewReader(b[1:])}
		id, size = r.Uint(), r.Uint()
		require.False(t, r.Failed())
		require.Zero(t, r.Len())
		return id, size
	}
	id, size := announced(a.put(data, nil))
	require.Equal(t, uint64(len(data)), size)
	var got []byte
	for uint64(len(got)) < size {
		part, err := a.appendChunk(id, uint64(len(got)), nil)
		require.NoError(t, err)
		require.LessOrEqual(t, len(part), responseChunkBytes)
		got = append(got, part...)
	}
	require.Equal(t, data, got)
	_, err := a.appendChunk(id, 0, nil)
	require.Equal(t, errs.NotFound, errs.CodeOf(err))
	require.Zero(t, a.bytes)

	first, _ := announced(a.put(data, nil))
	_, err = a.appendChunk(first, size, nil)
	require.Error(t, err, "behind the end")
	a.bytes += maxStoredResponseBytes - len(data) // as if others were kept
	second, _ := announced(a.put(data, nil))
	_, err = a.appendChunk(first, 0, nil)
	require.Equal(t, errs.NotFound, errs.CodeOf(err), "the oldest went")
	a.drop(second)
	a.drop(second)
	require.Empty(t, a.byID)
	require.Empty(t, a.order)
}
