package server_test

import (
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
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/etcd/electionpb"
	"nekoq/warehouse/etcd/lockpb"
)

// openPaths are the HTTP routes beside operations that need no login, as docs/reference/permissions.md lists them.
var openPaths = []string{"/sampling", "/v1/metrics", "/", "/healthz", "/readyz", "/openapi.json", "/docs", "/portal", "/manual", "/.well-known/nekoq-ca.pem"}

// Without credentials, no route of a listener responds but those that the manual lists. The user anonymous
// may use DNS here, which must open nothing else. Consul's routes are tested in their package.
func TestEveryRouteNeedsALogin(t *testing.T) {
	n := newDenyNode(t)

	isRejected := func(t *testing.T, req *http.Request) {
		rec := httptest.NewRecorder()
		n.Handler().ServeHTTP(rec, req)
		assert.Equal(t, http.StatusUnauthorized, rec.Code, "%s %s: %s", req.Method, req.URL, rec.Body)
	}

	t.Run("operations", func(t *testing.T) {
		conn := dialNative(t, n.App)
		for _, o := range n.Operations() {
			if openOperations[o.Name] {
				continue
			}
			q := o.NewRequest()
			fillRequired(reflect.ValueOf(q).Elem())

			payload, err := operation.Encode(nil, q)
			require.NoError(t, err)
			assert.Contains(t, []errs.Code{errs.Unauthenticated, errs.Forbidden}, errs.CodeOf(callNative(t, conn, o, payload)), o.Name)
			for _, r := range o.Routes {
				isRejected(t, httpRequest(t, o, r, q))
			}
		}
	})

	t.Run("other HTTP routes", func(t *testing.T) {
		for _, r := range n.HTTP().Routes() {
			isOperation := func(o *operation.Operation) bool { return o.Name == r.Operation }
			isOpen := func(path string) bool { return r.Path == path || (path != "/" && strings.HasPrefix(r.Path, path+"/")) }
			if !slices.ContainsFunc(n.Operations(), isOperation) && !slices.ContainsFunc(openPaths, isOpen) {
				isRejected(t, httptest.NewRequestWithContext(t.Context(), r.Method, restOfPath.ReplaceAllString(r.Path, "a"), nil))
			}
		}
	})

	t.Run("etcd", func(t *testing.T) {
		conn, err := grpc.NewClient(n.EtcdAddr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		defer conn.Close()
		for _, service := range []*grpc.ServiceDesc{
			&pb.KV_ServiceDesc, &pb.Lease_ServiceDesc, &pb.Cluster_ServiceDesc, &pb.Maintenance_ServiceDesc, &pb.Auth_ServiceDesc,
			&lockpb.Lock_ServiceDesc, &electionpb.Election_ServiceDesc,
		} {
			for _, m := range service.Methods {
				method := "/" + service.ServiceName + "/" + m.MethodName
				assert.Error(t, conn.Invoke(t.Context(), method, &emptypb.Empty{}, &emptypb.Empty{}), method)
			}
		}

		for credentials, want := range map[string]int{"": http.StatusForbidden, basic("mallory", "sesame"): http.StatusForbidden, basic("root", "secret"): http.StatusOK} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.EtcdAddr().String()+"/metrics", nil)
			require.NoError(t, err)
			req.Close, req.Header["Authorization"] = true, []string{credentials}
			res, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			require.NoError(t, res.Body.Close())
			assert.Equal(t, want, res.StatusCode)
		}
	})
}
