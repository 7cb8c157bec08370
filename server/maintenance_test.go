package server_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

func startMaintenance(t *testing.T, a *server.App) {
	rec := serveBody(a, "PUT", "/v1/system/cluster/members/local/maintenance", strings.NewReader(`{"on":true,"force":true}`))
	require.Less(t, rec.Code, 300, rec.Body.String())
	wait.For(t, "the node is in maintenance", func() bool {
		return serveBody(a, "GET", "/v1/warehouse/kv/a", nil).Code == http.StatusServiceUnavailable
	})
}

func filledRequest(o *operation.Operation) any {
	q := o.NewRequest()
	fillRequired(reflect.ValueOf(q).Elem())
	return q
}

// A node in maintenance serves exactly the operations that declare it, also to a user whose lists are filtered.
func TestMaintenanceRejectsAllNewWork(t *testing.T) {
	a := inProcess(t, nil)
	rules := []string{"allow read key/shop/*", "allow read topic/shop*", "allow read queue/shop*"}
	call(t, dial(t, a, ""), &access.SetRole, &access.SetRoleRequest{Role: "shop", Rules: rules})
	addUser(t, a, "shop", "secret", "shop")
	startMaintenance(t, a)

	conn := dialNative(t, a)
	for _, o := range a.Operations() {
		if o.InMaintenance {
			continue
		}
		req, err := operation.Encode(nil, filledRequest(o))
		require.NoError(t, err)

		// The start of the maintenance redirects clients in the background, and then the error is not the operation's.
		err = callNative(t, conn, o, req)
		for conn.Draining() {
			conn = dialNative(t, a)
			err = callNative(t, conn, o, req)
		}
		assert.Equal(t, errs.ShuttingDown, errs.CodeOf(err), o.Name)
		assert.ErrorContains(t, err, "is in maintenance", o.Name)
	}
	assert.Equal(t, http.StatusServiceUnavailable, serveBody(a, "POST", "/v1/traces", nil).Code, "OTLP")

	enableAuth(t, a)
	for _, o := range a.Operations() {
		if o.InMaintenance && (o.Streams || len(o.Demands(filledRequest(o))) == 0) {
			continue // it would run
		}
		for _, r := range o.Routes {
			req, rec := httpRequest(t, o, r, filledRequest(o)), httptest.NewRecorder()
			req.SetBasicAuth("shop", "secret")
			a.Handler().ServeHTTP(rec, req)
			assert.Equal(t, !o.InMaintenance, strings.Contains(rec.Body.String(), "is in maintenance"), "%s: %s", r, rec.Body)
		}
	}
}

// An operator can always inspect the cluster and end the maintenance.
func TestAdministrationIsServedInMaintenance(t *testing.T) {
	newWork := []string{"system.txn", "system.apply", "system.export", "system.set_list", "system.set_forget", "auth.import", "auth.import_digests"}
	for _, o := range inProcess(t, nil).Operations() {
		service, _, _ := strings.Cut(o.Name, ".")
		if slices.Contains([]string{"system", "auth", "audit", "backup"}, service) {
			assert.Equal(t, !slices.Contains(newWork, o.Name), o.InMaintenance, "InMaintenance of %s", o.Name)
		}
	}
}

func TestEtcdKeepsLeasesAliveInMaintenanceAndOpensNoWatch(t *testing.T) {
	a, ctx := inProcess(t, nil), wait.Context(t)
	conn, err := grpc.NewClient("passthrough:///in-process", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return a.DialEtcd(ctx) }))
	require.NoError(t, err)
	defer conn.Close()
	lease, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	require.NoError(t, err)
	startMaintenance(t, a)

	keepAlive, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	require.NoError(t, err)
	require.NoError(t, keepAlive.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}))
	renewed, err := keepAlive.Recv()
	require.NoError(t, err)
	require.Positive(t, renewed.TTL)

	watch, err := pb.NewWatchClient(conn).Watch(ctx)
	require.NoError(t, err)
	_, err = watch.Recv()
	require.Equal(t, codes.Unavailable, status.Code(err), err)
}
