package api

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

func TestBinaryRoundTrip(t *testing.T) {
	weight, no := 0.5, false
	in := RegisterRequest{Client: "p", Times: Times{UnhealthyAfter: operation.Duration(time.Second), RemoveAfter: 2, Forever: true}, Instances: []Registration{{Service: "web"}, {
		Service: "db", Area: "eu", InstanceSpec: InstanceSpec{
			ID: "a", Addresses: []string{"10.0.0.1", "b"}, Port: 80, Ports: []Port{{"grpc", 90}}, Weight: &weight, Tags: []string{"x"}, Version: "1", Zone: "z",
			Metadata: map[string]string{"k": "v", "a": "b"}, Data: "d", Disabled: true, Persistent: true,
			Checks: []Check{{Type: "http", Headers: map[string][]string{"A": {"b"}}, TLSVerify: &no, Interval: operation.Duration(time.Minute)}},
		},
	}}}
	var out RegisterRequest
	require.NoError(t, out.Decode(in.Append(nil)))
	require.Equal(t, in, out)
	require.Equal(t, errs.ProtocolViolation, errs.CodeOf(out.Decode([]byte("{}"))))

	answer := Registered{Interval: 5, Instances: []RegisteredInstance{{"web", "default", "a", "p", "t"}}}
	var got Registered
	require.NoError(t, got.Decode(answer.Append(nil)))
	require.Equal(t, answer, got)

	list := Instances{Service: "web", Area: "default", Index: 1 << 60, Protected: true, Instances: []Instance{{Service: "web", InstanceSpec: InstanceSpec{ID: `<"a&b">`}}}}
	whole := Instance{
		Service: "db", Area: "eu", InstanceSpec: in.Instances[1].InstanceSpec, Status: Warning, Reason: "r", Results: []CheckResult{{Status: Warning}},
		Client: "p", Node: "n1", Registered: time.Unix(7, 8).UTC(), Draining: true, Edited: &Edit{Actor: "me"}, Token: "t",
	}
	for _, v := range []any{whole, whole.InstanceSpec} {
		for field, value := range reflect.ValueOf(v).Fields() {
			require.False(t, value.IsZero(), "the member %s has to travel too: set it here", field.Name)
		}
	}
	list.Instances = append(list.Instances, whole)
	plain := list.Append(nil)
	var again Instances
	require.NoError(t, again.Decode(plain))
	require.Equal(t, list, again)
}
