package accesstable

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/statetable"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// step is one command of a history.
type step struct {
	kind    command.Kind
	payload record.Fields
}

func setPassword(user, hash string) step {
	return step{KindUserSet, &UserSettings{Name: user, Changes: SetPassword, Hash: []byte(hash)}}
}

func setDisabled(user string, disabled bool) step {
	return step{KindUserSet, &UserSettings{Name: user, Changes: SetDisabled, Disabled: disabled}}
}

var (
	sessionEnd = time.Now().AddDate(100, 0, 0).UnixNano()

	// beforeIntrusion leads to the moment that is restored.
	beforeIntrusion = []step{
		setPassword(Root, "root's"),
		{KindUserSet, &UserSettings{Name: Root, Changes: SetRoles, Roles: []string{Root}}},
		{KindEnable, &Enable{Secret: []byte("session key")}},
		setPassword("ann", "ann's"),
		{KindTokenAdd, &Token{ID: "parent", Hash: []byte("p"), User: "ann"}},
		{KindTokenAdd, &Token{ID: "child", Hash: []byte("c"), User: "ann", Lineage: Lineage{Creator: TokenSource("parent")}}},
		{KindSessionAdd, &Session{ID: SessionID(sessionEnd, "a"), User: "ann", Until: sessionEnd}},
		{KindUserSet, &UserSettings{Name: "service/shop"}},
		{KindAccountKeyAdd, &AccountKey{ID: "k1", Account: "service/shop"}},
		{KindSigningKeyAdd, &NewSigningKey{Key: SigningKey{ID: "s1", Public: make([]byte, 32)}}},
	}
)

func viewAfter(t *testing.T, steps []step) (*meter.Machine, *state.View) {
	m := meter.Open(t, Register)
	m.Upgrade()
	for _, s := range steps {
		m.Apply(s.kind, record.Encode(s.payload))
	}
	view := m.View()
	t.Cleanup(view.Release)
	return m, view
}

// goBack restores the moment before the intrusion. Each history is that of one sequel since then.
func goBack(t *testing.T, histories ...[]step) (restored *state.View, reported []string) {
	var copies []state.Copy
	for _, history := range histories {
		_, view := viewAfter(t, slices.Concat(beforeIntrusion, history))
		copies = append(copies, state.Copy{State: view, IsSequel: true})
	}

	m, _ := viewAfter(t, beforeIntrusion)
	now := time.UnixMilli(int64(m.Now))
	var withdrawn []state.Withdrawal
	_, err := m.FinishRestore(state.Restoration{Taken: now, Now: now, Copies: &copies, Withdrawn: &withdrawn}, 0)
	require.NoError(t, err)
	for _, w := range withdrawn {
		reported = append(reported, w.Subject)
	}

	restored = m.View()
	t.Cleanup(restored.Release)
	return restored, reported
}

// accessOf lists the credentials that work in a state.
func accessOf(t *testing.T, view *state.View) (works []string) {
	d, now := DirectoryOf(view), time.Unix(0, view.Time())
	for _, user := range []string{Root, "ann"} {
		if attempt := d.Attempt(user, "", "127.0.0.1"); len(attempt.Hash) > 0 && !attempt.Disabled {
			works = append(works, string(attempt.Hash))
		}
	}
	for _, id := range d.TokenIDs() {
		if _, ok := d.Who("ann", id, now); ok {
			works = append(works, id)
		}
	}
	for _, k := range d.AccountKeys("service/shop") {
		works = append(works, k.ID)
	}
	for _, k := range d.SigningKeys() {
		works = append(works, k.ID)
	}

	// The login may have begun after the restored moment.
	if _, ok := d.Again("ann", auth.Shown{Revision: 100, By: "session/" + SessionID(sessionEnd, "a")}, now); ok {
		works = append(works, "session")
	}

	count, err := countSessions(view)
	require.NoError(t, err)
	require.EqualValues(t, statetable.Count(view, Sessions, []byte{1}, nil), count)
	return append(works, string(d.Secret))
}

func TestGoingBackKeepsAccessWithdrawn(t *testing.T) {
	all := []string{"root's", "ann's", "child", "parent", "k1", "s1", "session", "session key"}
	deleteAnn := step{KindUserDelete, &Name{"ann"}}
	endLogins := step{KindUserSessionsEnd, &Name{"ann"}}
	revokeParent := step{KindTokenRevoke, &Revoke{Token: "parent"}}

	for name, c := range map[string]struct {
		since, inAnotherCopy []step
		lost, reported       []string
	}{
		"new credentials": {since: []step{
			{KindTokenAdd, &Token{ID: "intruder's", Hash: []byte("i"), User: "ann"}},
			{KindAccountKeyAdd, &AccountKey{ID: "k2", Account: "service/shop"}},
		}},
		"a revoked token": {since: []step{revokeParent}, lost: []string{"parent"}, reported: []string{"token parent of ann"}},
		"a cascade": {
			since: []step{{KindTokenRevoke, &Revoke{Token: "parent", Cascade: true}}},
			lost:  []string{"child", "parent"}, reported: []string{"token child of ann", "token parent of ann"},
		},
		"a deleted key": {
			since: []step{{KindAccountKeyDelete, &DeleteKey{ID: "k1"}}},
			lost:  []string{"k1"}, reported: []string{"key k1 of service/shop"},
		},
		"a disabled user": {
			since: []step{setDisabled("ann", true)},
			lost:  []string{"ann's", "child", "parent", "session"}, reported: []string{"user ann"},
		},
		"a user who was enabled again": {since: []step{setDisabled("ann", true), setDisabled("ann", false)}},
		"a new password": {
			since: []step{setPassword("ann", "intruder's")},
			lost:  []string{"ann's", "session"}, reported: []string{"password of user ann"},
		},
		"a removed password": {
			since: []step{setPassword("ann", "")},
			lost:  []string{"ann's", "session"}, reported: []string{"password of user ann"},
		},
		"a new password of root": {since: []step{setPassword(Root, "intruder's")}, reported: []string{"password of user root"}},
		"a renewed hash":         {since: []step{{KindHashRenew, &NewHash{Name: "ann", Old: []byte("ann's"), New: []byte("stronger")}}}},
		"an ended session": {
			since: []step{{KindSessionEnd, &Name{SessionID(sessionEnd, "a")}}},
			lost:  []string{"session"}, reported: []string{"sessions (1)"},
		},
		"ended logins": {since: []step{endLogins}, lost: []string{"session"}, reported: []string{"logins of user ann"}},
		"a revoked signing key": {
			since: []step{{KindSigningKeyAdd, &NewSigningKey{Key: SigningKey{ID: "s2", Public: make([]byte, 32)}, After: "s1", Alone: true}}},
			lost:  []string{"s1"}, reported: []string{"signing key s1"},
		},
		"disabled authentication":  {since: []step{{KindDisable, &Disable{}}}},
		"a deleted user":           {since: []step{deleteAnn}},
		"another user of the name": {since: []step{deleteAnn, setPassword("ann", "other"), setDisabled("ann", true)}},
		"a token that was revoked before its user was deleted": {
			since: []step{revokeParent, deleteAnn},
			lost:  []string{"parent"}, reported: []string{"token parent of ann"},
		},
		"two sequels": {
			since: []step{endLogins, revokeParent}, inAnotherCopy: []step{revokeParent, setPassword("ann", "new")},
			lost: []string{"ann's", "parent", "session"}, reported: []string{"password of user ann", "token parent of ann"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			restored, reported := goBack(t, c.since, c.inAnotherCopy)
			kept := slices.DeleteFunc(slices.Clone(all), func(credential string) bool { return slices.Contains(c.lost, credential) })
			require.Equal(t, kept, accessOf(t, restored))
			require.Equal(t, c.reported, reported)
		})
	}
}

func TestGoingBackKeepsTheSessionKeyReplaced(t *testing.T) {
	restored, _ := goBack(t, []step{{KindDisable, &Disable{}}, {KindEnable, &Enable{Secret: []byte("new")}}})
	require.Equal(t, "new", string(DirectoryOf(restored).Secret))
}

func TestAnImportedPasswordSurvivesANewHash(t *testing.T) {
	imported := User{Hash: []byte("RabbitMQ's"), Fingerprint: []byte("one")}
	require.False(t, imported.hasLostPasswordIn(&User{Hash: []byte("renewed"), Fingerprint: []byte("one")}))
	require.True(t, imported.hasLostPasswordIn(&User{Hash: []byte("another"), Fingerprint: []byte("two")}))
}

func TestUsersOfTheSameNamesDoNotRelateClusters(t *testing.T) {
	_, original := viewAfter(t, beforeIntrusion)
	_, sequel := viewAfter(t, slices.Concat(beforeIntrusion, []step{
		setPassword(Root, "new"), setPassword("ann", "new"), {KindTokenRevoke, &Revoke{Token: "parent", Cascade: true}},
	}))
	_, unrelated := viewAfter(t, []step{setPassword(Root, "another salt"), setPassword("ann", "a third salt")})

	require.True(t, ShareCredentials(original, sequel))
	require.False(t, ShareCredentials(original, unrelated))
}
