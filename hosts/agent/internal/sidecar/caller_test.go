package sidecar

import (
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/agent/internal/sockowner"
	"nekoq/services/errs"
)

// sidecarCalledBy returns the URL of a sidecar that learns the owners of sockets from a function.
func sidecarCalledBy(t *testing.T, owner func() (int, error)) string {
	s := openSidecar(t, t.TempDir(), newCluster(provider(t, echoToken)))
	s.ownerOf = func(net.Conn) (int, error) { return owner() }
	return serveOrders(t, s)
}

const otherUser = 4242

func TestOnlyRootAndTheUsersOfTheAppMayCall(t *testing.T) {
	for _, uid := range []int{0, int(appUser)} {
		require.Equal(t, "token-1", get(t, sidecarCalledBy(t, func() (int, error) { return uid, nil })).body)
	}

	url := sidecarCalledBy(t, func() (int, error) { return otherUser, nil })
	const cause = "the user with ID 4242 may not call through the sidecar of app prod/shop"
	requireProblem(t, get(t, url), http.StatusForbidden, errs.Forbidden, cause)
	requireProblem(t, call(t, http.MethodPost, url, chunked("order")), http.StatusForbidden, errs.Forbidden, cause)
	requireProblem(t, call(t, http.MethodGet, url, nil, "Connection", "Upgrade", "Upgrade", "websocket"), http.StatusForbidden, errs.Forbidden, cause)
}

func TestUnknownCallerIsRejected(t *testing.T) {
	url := sidecarCalledBy(t, func() (int, error) { return 0, sockowner.ErrClosed })
	requireProblem(t, get(t, url), http.StatusForbidden, errs.Forbidden, "has closed its socket")
}

func TestAnotherUserGetsPermissionDeniedOverGRPC(t *testing.T) {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()

	url := sidecarCalledBy(t, func() (int, error) { return otherUser, nil })
	res, err := (&http.Client{Transport: transport}).Post(url, "application/grpc", chunked("order"))
	require.NoError(t, err)
	defer res.Body.Close()
	require.Equal(t, "7", res.Header.Get("Grpc-Status"))
	require.Contains(t, res.Header.Get("Grpc-Message"), "4242")
}

func TestConnectionIsJudgedOnce(t *testing.T) {
	var lookups atomic.Int32
	url := sidecarCalledBy(t, func() (int, error) { lookups.Add(1); return 0, nil })
	transport := &http.Transport{MaxConnsPerHost: 1}
	defer transport.CloseIdleConnections()

	for range 3 {
		res, err := (&http.Client{Transport: transport}).Get(url)
		require.NoError(t, err)
		_, _ = io.Copy(io.Discard, res.Body)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)
	}
	require.EqualValues(t, 1, lookups.Load())
}
