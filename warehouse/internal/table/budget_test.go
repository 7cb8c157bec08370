package table

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/slow"
	"nekoq/warehouse/api"
)

const (
	largeValue = 2 << 20
	largeKeys  = 40
	largeLease = 7
)

// openLarge returns a store with more bytes below "a/" than one revision may change, all on one lease.
func openLarge(t *testing.T) *meter.Machine {
	m := meter.Open(t, func(reg *state.Registry) { Register(reg, leasetable.Register(reg)) }, TableKV, TableLog, TableHist)
	m.Upgrade()
	m.Apply(leasetable.KindGrant, (&leasetable.Grant{ID: largeLease, TTL: 1000}).Encode())
	for i := range largeKeys {
		put := PutCommand{Key: fmt.Appendf(nil, "a/%02d", i), Value: make([]byte, largeValue), IfRevision: AnyRevision, Lease: largeLease}
		m.Apply(KindPut, put.Encode())
	}
	return m
}

func TestOversizedRevisionIsRejectedBeforeTheWork(t *testing.T) {
	m := openLarge(t)
	all := api.Prefix([]byte("a/"))
	var overwrite, keep Txn
	var steps []state.Step
	for i := range largeKeys {
		key := fmt.Appendf(nil, "a/%02d", i)
		overwrite.Then = append(overwrite.Then, api.Op{Put: &api.PutOp{Key: key}})
		keep.Then = append(keep.Then, api.Op{Put: &api.PutOp{Key: key, IgnoreValue: true}})
		steps = append(steps, state.Step{Kind: KindDelete, Payload: (&DeleteCommand{Key: key, IfRevision: AnyRevision}).Encode()})
	}

	for name, cmd := range map[string]command.Command{
		"delete":     {Kind: KindTxn, Payload: record.Encode(&Txn{Then: []api.Op{{Delete: &api.DeleteOp{Span: all}}}})},
		"overwrite":  {Kind: KindTxn, Payload: record.Encode(&overwrite)},
		"keep value": {Kind: KindTxn, Payload: record.Encode(&keep)},
		"rollback":   {Kind: KindRevert, Payload: (&RevertCommand{Span: all, Revision: 1}).Encode()},
	} {
		result, written := m.Try(cmd.Kind, cmd.Payload)
		require.Equal(t, errs.TooLarge, errs.CodeOf(result.Err), name)
		require.ErrorContains(t, result.Err, "limit for one revision", name)
		require.Zero(t, written, name)
	}

	result, written := m.Try(state.KindSteps, state.Steps(steps))
	require.ErrorContains(t, result.Err, "split the transaction")
	require.Less(t, written, state.MaxAtomicBytes+2*largeValue)
	require.Equal(t, largeKeys, m.Rows(TableKV))
}

func TestLargeLeaseEndsInParts(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	for _, revoke := range []bool{true, false} {
		m := openLarge(t)
		if revoke {
			data, written := m.Apply(leasetable.KindRevoke, leasetable.EncodeID(largeLease))
			require.True(t, leasetable.KeysLeft(data))
			require.Less(t, written, state.CommandBudget+2*largeValue)
		} else {
			for step := range uint64(5) {
				m.Apply(leasetable.KindStep, leasetable.EncodeStep(step, leasetable.MaxStep))
			}
		}

		// It counts as ended while keys are left.
		late, _ := m.Try(KindPut, (&PutCommand{Key: []byte("b"), IfRevision: AnyRevision, Lease: largeLease}).Encode())
		require.Equal(t, errs.LeaseNotFound, errs.CodeOf(late.Err))

		for more := true; more; {
			data, written := m.Apply(leasetable.KindExpire, leasetable.EncodeExpire(leasetable.MaxExpire))
			require.Less(t, written, state.MaxAtomicBytes+2*largeValue)
			expired, err := leasetable.DecodeExpired(data)
			require.NoError(t, err)
			more = expired.More
		}
		require.Zero(t, m.Rows(TableKV)+m.Rows(leasetable.TableLeases)+m.Rows(leasetable.TableAttached))
	}
}
