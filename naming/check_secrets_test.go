package naming

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

const madeUp = "made-up-s3cret"

func secretCheck(base string) api.Check {
	return api.Check{Type: "http", Target: base + "/?token=" + madeUp, Headers: map[string][]string{"Authorization": {madeUp}}}
}

func registerWith(t *testing.T, s *Service, id string, persistent bool, c api.Check) (token string) {
	spec := api.InstanceSpec{ID: id, Addresses: []string{"127.0.0.1"}, Port: 1, Persistent: persistent, Checks: []api.Check{c}}
	out, err := s.Register(t.Context(), &api.RegisterRequest{
		Times: api.Times{Forever: true}, Instances: []api.Registration{{Service: "shop", InstanceSpec: spec}},
	})
	require.NoError(t, err)
	return out.Instances[0].Token
}

// storedText returns the rows of discovery and the content of its file.
func storedText(t *testing.T, s *Service) string {
	v, _, err := s.deps.Replica.View(t.Context(), replica.Stale)
	require.NoError(t, err)
	defer v.Release()

	text := s.registry.CopySaved(&registry.Cursor{}, saveChunkBytes)
	for _, id := range []state.TableID{table.Services, table.Instances} {
		v.Scan(id, nil, nil, func(_, row []byte) bool { text = append(text, row...); return true })
	}
	return string(text)
}

func TestSecretsOfChecksAreStoredEncrypted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		s.deps.Keys.Add(seal.NewKey())
		target := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != madeUp || r.URL.Query().Get("token") != madeUp {
				w.WriteHeader(http.StatusForbidden)
			}
		}))
		check := secretCheck(target.URL)
		check.Initial = api.Critical

		_, err := s.SetService(t.Context(), &api.SetServiceRequest{Service: "shop", ServiceSpec: api.ServiceSpec{Check: &check}})
		require.NoError(t, err)
		addPersistent(t, s, "shop", "default")
		for id, persistent := range map[string]bool{"persistent": true, "ephemeral": false} {
			require.Equal(t, registerWith(t, s, id, persistent, check), registerWith(t, s, id, persistent, check), "without authentication")
		}
		require.NotContains(t, storedText(t, s), madeUp)

		time.Sleep(5 * time.Second)
		found, err := s.Query(t.Context(), &api.QueryRequest{Service: "shop", Filter: api.Filter{Healthy: true}})
		require.NoError(t, err)
		require.Len(t, found.Instances, 3)
		response, err := json.Marshal(found)
		require.NoError(t, err)
		require.NotContains(t, string(response), secretsHeader)
	})
}

func TestPlainAndOldSecretsOfChecksGetTheNewestKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		check := secretCheck(loopback.Server(t, http.NotFoundHandler()).URL)
		check.Failures = 1
		require.NoError(t, normalizeCheck("", &check))

		// This is how earlier releases stored checks.
		spec := api.InstanceSpec{ID: "ephemeral", Addresses: []string{"127.0.0.1"}, Checks: []api.Check{check}}
		s.registry.Register("", []registry.Registration{{Area: rootArea, Service: "shop", Spec: &spec}})
		_, err := submit[table.Service](t.Context(), s, table.KindSetService,
			&table.SetService{Area: rootArea, Service: "shop", Spec: table.Spec{Check: new(storedCheck(&check))}})
		require.NoError(t, err)
		registerWith(t, s, "persistent", true, check) // without a key

		for range 2 {
			key := seal.NewKey()
			s.deps.Keys.Add(key)
			time.Sleep(15 * time.Second)
			in, _ := s.catalog.findInstance(rootArea, "shop", "ephemeral")
			opened, err := (&checkSealer{keys: seal.NewKeyring(key)}).open(in.Checks[0])
			require.NoError(t, err)
			require.Equal(t, check, opened)
			require.NotContains(t, in.Checks[0].Target, madeUp)
		}

		v, _, err := s.deps.Replica.View(t.Context(), replica.Stale)
		require.NoError(t, err)
		defer v.Release()
		var rows []string
		require.NoError(t, s.Reseal(v, func(_ state.TableID, _, row []byte) bool { rows = append(rows, string(row)); return true }))
		require.Len(t, rows, 2)
		require.NotContains(t, strings.Join(rows, ""), madeUp)
	})
}

func TestRegisteringAgainConfirmsNoGuess(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		s.deps.Auth = auth.AllowAll{} // unlike nil, it counts as enabled authentication
		s.sealer.auth = s.deps.Auth
		check := secretCheck(loopback.Server(t, http.NotFoundHandler()).URL)

		for range 2 { // without a cluster key, and with one
			for id, persistent := range map[string]bool{"persistent": true, "ephemeral": false} {
				first, guessed := registerWith(t, s, id, persistent, check), registerWith(t, s, id, persistent, check)
				require.NotEqual(t, first, guessed)
				require.Equal(t, guessed, registerWith(t, s, id, persistent, redactCheck(check)), "written back")
			}
			s.deps.Keys.Add(seal.NewKey())
		}
	})
}

func TestSecretsThatWereStoredInPlainTextAreSealed(t *testing.T) {
	sealer := &checkSealer{keys: seal.NewKeyring(seal.NewKey()), version: func() uint32 { return clusterversion.Latest }}
	plain := secretCheck("http://shop.test")

	stored := plain
	changed, err := sealer.reseal(&stored)
	require.NoError(t, err)
	require.True(t, changed)
	require.NotContains(t, fmt.Sprint(stored), madeUp)

	opened, err := sealer.open(stored)
	require.NoError(t, err)
	require.Equal(t, plain, opened)
}
