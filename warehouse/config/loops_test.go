package config

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

type everyArea struct{}

func (everyArea) Exists(state.Reader, string) bool                { return true }
func (everyArea) OnCreateOrDelete(func(*state.Tx, string))        {}
func (everyArea) AddUser(string, func(state.Reader, string) bool) {}

func TestADeletedItemExpiresAfterARestore(t *testing.T) {
	address := api.Address{Area: "default", Group: "app", Key: "a"}
	m := meter.Open(t, func(reg *state.Registry) { table.Register(reg, everyArea{}) })
	m.Apply(table.KindWrite, table.Batch{{Verb: table.DoPublish, Address: address, Content: &api.Content{Type: api.Text}}}.Encode())
	m.Apply(table.KindWrite, table.Batch{{Verb: table.DoDelete, Address: address}}.Encode())
	now := time.UnixMilli(int64(m.Now))
	_, err := m.FinishRestore(state.Restoration{Taken: now, Now: now}, 0)
	require.NoError(t, err)

	v := m.View()
	defer v.Release()
	row, _, err := table.GetRow(v, address)
	require.NoError(t, err)
	require.Greater(t, row.LastRelease, uint64(2))

	var s Service
	s.cfg.Store(new(DefaultConfig()))
	item, releases, err := s.findExpired(v, &row, now.Add(time.Hour))
	require.NoError(t, err)
	require.Equal(t, 2, releases)
	require.True(t, item.RemoveRow)
}
