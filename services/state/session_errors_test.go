package state

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
)

const kindRejected command.Kind = 0x20f2

// rejectOnce returns a node at a cluster version whose only session stores err, and the request that got it.
func rejectOnce(t *testing.T, version uint32, err *errs.Error) (*fixture, command.Command) {
	reg := testRegistry()
	reg.Handle(kindRejected, "rejected", 1, func(*Tx, *command.Command) ([]byte, error) { return nil, err })
	f := open(t, Options{Registry: reg})
	if version > 1 {
		f.apply(SetClusterVersion(version))
	}
	request := with(command.Command{Kind: kindRejected}, openSessionOn(f), 1, 1)
	require.Equal(t, err, f.apply(request)[0].Err)
	return f, request
}

func checkedContent(t *testing.T, f *fixture) (ContentHash, error) {
	f.apply(CheckContent(nil, 0))
	return f.CheckedContent(t.Context(), f.index)
}

func TestContentHashIgnoresTheWordingOfErrors(t *testing.T) {
	hash := func(err *errs.Error) ContentHash {
		f, _ := rejectOnce(t, 2, err)
		h, failure := checkedContent(t, f)
		require.NoError(t, failure)
		return h
	}
	old := hash(errs.New(errs.NotFound, "there is no job x"))
	require.Equal(t, old, hash(errs.New(errs.NotFound, `job "x" not found`).With(errs.Detail{Help: "create it"})))
	require.NotEqual(t, old, hash(errs.New(errs.AlreadyExists, "there is no job x")))
}

func TestStoredErrorsAreBounded(t *testing.T) {
	detail := errs.Detail{Field: "key", Value: strings.Repeat("v", maxCachedErrorBytes/2)}
	f, request := rejectOnce(t, 2, errs.New(errs.InvalidArgument, "short").With(detail).With(detail))
	require.Equal(t, errs.New(errs.InvalidArgument, "short").With(detail), f.apply(request)[0].Err)

	f, request = rejectOnce(t, 2, errs.New(errs.InvalidArgument, "%s", strings.Repeat("€", maxCachedErrorBytes)))
	require.Equal(t, strings.Repeat("€", maxCachedErrorBytes/3), errs.From(f.apply(request)[0].Err).Message)
}
