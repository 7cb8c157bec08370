package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestGoingBackKeepsHostKeysAndEnrolmentTokensWithdrawn(t *testing.T) {
	enrol := func(m *meter.Machine, invite, name, key string) HostRef {
		stored, _ := m.Apply(KindEnrol, record.Encode(&Enrolment{Invite: invite, Name: name, KeyHash: key}))
		h, err := record.Decode[Host](stored)
		require.NoError(t, err)
		return h.Ref()
	}
	open := func() (m *meter.Machine, removed, reinstalled HostRef) {
		m = meter.Open(t, func(reg *state.Registry) {
			registerWithEveryArea(reg)
			reg.OnRestored(KeepKeysWithdrawn)
		})
		m.Upgrade()
		for _, invite := range []Invite{{ID: "many", UsesLeft: 9}, {ID: "once", UsesLeft: 1}, {ID: "revoked", UsesLeft: 1}} {
			invite.Area, invite.Expires = "prod", int64(time.Hour)
			m.Apply(KindInviteCreate, record.Encode(&invite))
		}
		enrol(m, "many", "kept", "key 1")
		return m, enrol(m, "many", "removed", "key 2"), enrol(m, "many", "reinstalled", "key 3")
	}

	original, removed, reinstalled := open()
	original.Apply(KindHostRemove, record.Encode(&removed))
	original.Apply(KindHostRemove, record.Encode(&reinstalled))
	original.Apply(KindInviteDelete, record.Encode(&Invite{ID: "revoked"}))
	enrol(original, "once", "reinstalled", "key 4")
	end := original.View()
	defer end.Release()

	m, _, _ := open()
	now := time.UnixMilli(int64(m.Now))
	var withdrawn []state.Withdrawal
	_, err := m.FinishRestore(state.Restoration{Taken: now, Now: now, Later: end, Withdrawn: &withdrawn}, 0)
	require.NoError(t, err)
	require.Len(t, withdrawn, 4)

	restored := m.View()
	defer restored.Release()
	var works []string
	require.NoError(t, ScanHosts(restored, "", func(h *Host) bool {
		works = append(works, h.KeyHash)
		return true
	}))
	require.NoError(t, ScanInvites(restored, func(i *Invite) {
		if i.IsValid(restored.Time()) {
			works = append(works, i.ID)
		}
	}))
	require.Equal(t, []string{"key 1", "many"}, works)
}
