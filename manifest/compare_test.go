package manifest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
)

// hook is an item with a secret.
type hook struct {
	URL    string `json:"url"`
	Secret string `json:"secret"`
}

func storedHook(url string, revision uint64) *object {
	return &object{item: &hook{URL: url, Secret: outgoing.Hidden}, revision: revision, owner: new("ann")}
}

// compareHook compares after a user has put sent over old.
func compareHook(user string, old *object, sent hook, stored table.Item) *comparison {
	e := &entry{kind: webhookKind, name: "orders", item: &sent, old: old, wrote: true}
	stored.ID = e.id()
	r := receipts{keys: seal.NewKeyring(seal.Key{1}), user: user}
	return newComparison(e, storedHook(sent.URL, old.revision+1), &stored, r)
}

func TestASecretIsUnchangedOnlyWithItsReceipt(t *testing.T) {
	first := compareHook("ann", &object{}, hook{URL: "a", Secret: "right"}, table.Item{})
	require.True(t, first.updateRecord())
	stored := table.Item{Receipt: first.stored.Receipt, Revision: 5}

	for name, c := range map[string]struct {
		user, secret string
		revision     uint64
		changed      bool
	}{
		"the same again":             {"ann", "right", 5, false},
		"an export":                  {"bob", outgoing.Hidden, 5, false},
		"another secret":             {"ann", "wrong", 5, true},
		"another user's right guess": {"bob", "right", 5, true},
		"after a change by hand":     {"ann", "right", 6, true},
	} {
		got := compareHook(c.user, storedHook("a", c.revision), hook{URL: "a", Secret: c.secret}, stored)
		require.Equal(t, c.changed, got.changed, name)
		require.NotContains(t, fielddiff.Text(got.fields), c.secret, name)
	}
}

func TestUnchangedWorkIsCommittedForANewOwner(t *testing.T) {
	ann := owner.Owner{User: "ann", Credential: "token/1"}
	stored := table.Item{Owner: "ann token/1", Receipt: "receipt", Revision: 5}
	for name, c := range map[string]struct {
		caller   owner.Owner
		revision uint64
		changed  bool
		receipt  string
		notes    int
	}{
		"the same token":         {ann, 5, false, "receipt", 0},
		"no authentication":      {owner.Owner{}, 5, false, "receipt", 0},
		"a new token":            {owner.Owner{User: "ann", Credential: "token/2"}, 5, true, "receipt", 0},
		"another user":           {owner.Owner{User: "bob"}, 5, true, "receipt", 1},
		"after a change by hand": {ann, 6, true, "", 0},
	} {
		r := newReport()
		got := compareHook(c.caller.User, storedHook("a", c.revision), hook{URL: "a", Secret: outgoing.Hidden}, stored)
		got.takeOver(c.caller, r)
		require.Equal(t, c.changed, got.changed, name)
		require.Equal(t, c.changed, got.updateRecord(), name)
		require.Equal(t, c.receipt, got.stored.Receipt, name)
		require.Len(t, r.Notes, c.notes, name)
	}
}

func TestWorkThatCannotRunReplacesNoneThatCan(t *testing.T) {
	idle := storedHook("old", 5)
	idle.idle = true
	for name, c := range map[string]struct {
		old               *object
		pruning, rejected bool
	}{
		"new":                      {old: &object{}},
		"new, and perhaps renamed": {old: &object{}, pruning: true, rejected: true},
		"over work that runs":      {old: storedHook("old", 5), rejected: true},
		"over idle work":           {old: idle},
		"unchanged":                {old: storedHook("a", 5)},
	} {
		got := compareHook("ann", c.old, hook{URL: "a", Secret: outgoing.Hidden}, table.Item{})
		got.entry.awaited = replica.ErrAwaited
		require.Equal(t, c.rejected, got.checkUsable(c.pruning) != nil, name)
	}
}

func TestAReceiptShowsThatAManifestHasSuppliedTheSecrets(t *testing.T) {
	keys := seal.NewKeyring(seal.Key{1})
	ann := receipts{keys: keys, user: "ann"}
	current := ann.issue
	earlier := func(id string, o *object, secrets string, _ bool) string {
		return issueWithoutSalt(t, ann, id, o, secrets)
	}
	hook := &object{item: "hook", revision: 5}
	user := &object{item: "user", salt: []byte("hash")}

	for name, c := range map[string]struct {
		issue     func(id string, o *object, secrets string, sentAll bool) string
		then, now *object
		sentAll   bool
		want      bool
	}{
		"all secrets":                  {current, hook, hook, true, true},
		"only some":                    {current, hook, hook, false, false},
		"changed since":                {current, hook, &object{item: "hook", revision: 6}, true, false},
		"a password":                   {current, user, user, true, true},
		"a password that was replaced": {current, user, &object{item: "user", salt: []byte("other")}, true, false},
		"of an earlier release":        {earlier, hook, hook, true, true},
		"its password":                 {earlier, user, user, true, false},
	} {
		stored := &table.Item{ID: "list/name", Revision: 5}
		stored.Receipt = c.issue(stored.ID, c.then, "secrets", c.sentAll)
		require.Equal(t, c.want, receipts{keys: keys, user: "bob"}.covers(stored, c.now), name)
		require.True(t, ann.verify(stored, c.then, "secrets"), name)
	}
}

func TestTheReceiptOfAPasswordFromAnEarlierReleaseIsRenewed(t *testing.T) {
	keys := seal.NewKeyring(seal.Key{1})
	user := &object{item: &api.UserItem{}, salt: []byte("hash")}
	sent := &api.UserItem{Password: new("secret")}
	secrets, _ := secretsOf(sent, nil)
	stored := &table.Item{ID: "users/ann", Revision: 5}
	stored.Receipt = issueWithoutSalt(t, receipts{keys: keys}, stored.ID, user, secrets)

	current := receipts{keys: keys}
	for _, wantDirty := range []bool{true, false} {
		e := &entry{kind: userKind, item: sent, old: user, secretsFromFile: current.covers(stored, user)}
		c := newComparison(e, user, stored, current)
		require.False(t, c.changed)
		require.Equal(t, wantDirty, c.updateRecord())
		require.True(t, current.covers(stored, user))
	}
}

// issueWithoutSalt returns a receipt as earlier releases have stored it.
func issueWithoutSalt(t *testing.T, r receipts, id string, o *object, secrets string) string {
	receipt, err := r.keys.SealText("manifest/"+id, r.digest(o, secrets), "")
	require.NoError(t, err)
	return receipt
}
