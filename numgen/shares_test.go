package numgen_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/numgen"
	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/numgen/numgentest"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func as(t *testing.T, user string) context.Context {
	return auth.NewContext(t.Context(), auth.Principal{Name: user, Door: "test"})
}

// warnings returns the texts of the service's notices.
func warnings(t *testing.T, svc *numgen.Service) (texts []string) {
	for _, rule := range svc.Rules() {
		for _, notice := range rule.Judge(t.Context()) {
			texts = append(texts, notice.Text)
		}
	}
	return texts
}

func TestTheGeneratorLimitLeavesRoomForSmallUsers(t *testing.T) {
	node, cfg := numgentest.Local(t, clock.System()), numgen.DefaultConfig()
	cfg.MaxGenerators = 32
	svc, _ := numgentest.Start(t, node, clock.System(), cfg)
	use := func(user string, n int) error {
		_, err := svc.IDs(as(t, user), fmt.Sprint(user, "-", n), 1)
		return err
	}

	// An older node records no creator.
	_, err := replica.Submit(t.Context(), node.Replica, table.KindCreate, record.Encode(&table.Create{Name: "old", Kind: "ulid"}))
	require.NoError(t, err)

	var wg sync.WaitGroup
	for n := range 100 {
		wg.Go(func() { _ = use("shop", n) })
	}
	wg.Wait()

	err = use("shop", 100)
	require.Equal(t, errs.Exhausted, errs.CodeOf(err))
	require.ErrorContains(t, err, "too many generators: user shop has 31 of 32")

	require.NoError(t, use("pay", 0))
	require.NoError(t, use("pay", 1))
	require.Error(t, use("pay", 2))
	_, _, err = svc.Create(as(t, "shop"), api.CreateRequest{Name: "pay-0"})
	require.NoError(t, err, "it exists")

	require.NoError(t, svc.Delete(as(t, "root"), "pay-0"))
	require.NoError(t, use("pay", 2))
	require.Equal(t,
		[]string{"The ID generators are at 34 of 32 (numgen.max_generators): user shop has 31, user pay has 2, user (not recorded) has 1"},
		warnings(t, svc))
}

// permissive enables authentication, and allows everything.
type permissive struct{}

func (permissive) Allow(context.Context, auth.Principal, auth.Action, auth.Resource) error {
	return nil
}

func TestOneUserCannotLeaseAllWorkerNumbers(t *testing.T) {
	node := numgentest.Local(t, clock.System())
	svc, err := numgen.New(numgen.Deps{Replica: node.Replica, Events: node.Events, Clock: clock.System(), Auth: permissive{}}, numgen.DefaultConfig())
	require.NoError(t, err)
	defer func() { require.NoError(t, svc.Stop(t.Context())) }()
	acquire := func(user string, n int) (*idgen.Grant, error) {
		return svc.AcquireWorker(as(t, user), idgen.AcquireRequest{Holder: fmt.Sprint("p", n), Max: 128, NowMS: time.Now().UnixMilli()})
	}

	for n := range 112 {
		_, err := acquire("shop", n)
		require.NoError(t, err)
	}
	_, err = acquire("shop", 112)
	require.Equal(t, errs.Exhausted, errs.CodeOf(err))
	require.ErrorContains(t, err, "user shop has 112 of 112")

	// A returning holder adds nothing, and an extension works without the numbers that it asks for.
	own, err := acquire("shop", 0)
	require.NoError(t, err)
	extended, err := svc.ExtendWorker(as(t, "shop"), idgen.ExtendRequest{
		Holder: "p0", Numbers: own.Numbers, Token: own.Token, Max: 128, Count: 4, NowMS: time.Now().UnixMilli(),
	})
	require.NoError(t, err)
	require.Equal(t, own.Numbers, extended.Numbers)

	_, err = acquire("pay", 0)
	require.NoError(t, err)
	for _, bits := range []int{7, 5} { // a narrower layout has only the lowest numbers
		name := fmt.Sprint("bits", bits)
		_, _, err = svc.Create(t.Context(), api.CreateRequest{Name: name, Kind: "snowflake", Options: api.Options{WorkerBits: bits}})
		require.NoError(t, err)
		_, err = svc.IDs(t.Context(), name, 1)
		require.NoError(t, err)
	}
}
