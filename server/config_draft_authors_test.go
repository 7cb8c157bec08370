package server_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	config "nekoq/warehouse/config/api"
)

// withEachAccount runs a test with a CI account that may publish, and with one that may only draft.
func withEachAccount(t *testing.T, test func(r *reviewTeam, ci manifests)) {
	for _, rule := range []string{"allow * *", "allow read,draft config"} {
		withReviewTeam(t, nil, func(r *reviewTeam) { test(r, manifests{r.T, r.user("ci", rule)}) })
	}
}

func (m manifests) notes(text string, options applyOptions) string {
	m.t.Helper()
	applied, err := m.try(text, options)
	require.NoError(m.t, err)
	return strings.Join(applied.Notes, "\n")
}

const (
	releasedA = "set: shop\nconfig:\n- {name: default/shop/a, content: live}\n"
	changedA  = "set: shop\nconfig:\n- {name: default/shop/a, content: changed}\n"
)

func TestApplyWithdrawsItsOwnDraft(t *testing.T) {
	withEachAccount(t, func(r *reviewTeam, ci manifests) {
		ci.apply(changedA, applyOptions{})
		require.Len(r, ci.apply(releasedA, applyOptions{Check: true}), 1)
		checker := manifests{r.T, r.user("checker", "allow read *")}
		require.Contains(r, checker.notes(releasedA, applyOptions{Check: true}), "by ci differs from the file")
		require.NotNil(r, r.item("shop/a").Draft)

		require.Contains(r, ci.notes(releasedA, applyOptions{}), "withdraws your draft of default/shop/a")
		require.Nil(r, r.item("shop/a").Draft)
		require.Empty(r, ci.apply(releasedA, applyOptions{}))
	})
}

func TestApplyWithdrawsTheDraftOfARevertedItem(t *testing.T) {
	withEachAccount(t, func(r *reviewTeam, ci manifests) {
		ci.apply(releasedA+"- {name: default/shop/new, content: x}", applyOptions{})
		require.Contains(r, ci.notes(releasedA, applyOptions{}), "the draft of default/shop/new by ci still waits")

		for range 2 {
			ci.apply(releasedA, applyOptions{Prune: true})
			require.Error(r, r.publishDraft(r.bob, "shop/new"))
		}
	})
}

func TestApplyNamesTheAuthorOfAnotherDraft(t *testing.T) {
	withEachAccount(t, func(r *reviewTeam, ci manifests) {
		for _, options := range []applyOptions{{Check: true}, {}} {
			r.replaceDraft(r.ann, "shop/a", "by hand")
			call(r, ci.Client, &config.WriteDraft, &config.WriteRequest{Address: shopA, Bytes: []byte("by hand"), Comment: "still ann's"})

			require.Contains(r, ci.notes(releasedA, options), "the draft of default/shop/a by ann differs from the file")
			require.NotNil(r, r.item("shop/a").Draft)
			require.Contains(r, ci.notes(changedA, options), "this replaces the draft of default/shop/a by ann")
		}

		call(r, r.bob, &config.DraftDeletion, &config.ChangeRequest{Address: shopA, Force: true})
		require.Contains(r, ci.notes(releasedA, applyOptions{}), "the deletion of default/shop/a that bob has drafted")

		r.replaceDraft(r.ann, "shop/a", "by hand")
		require.Contains(r, ci.notes("set: shop\nconfig: [{name: default/shop/b, content: x}]", applyOptions{Prune: true}),
			"this discards the draft of default/shop/a by ann")
	})
}

func TestApplyKeepsADraftThatItCannotHaveWritten(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		r.draft(r.ann, "free/a", "by hand")
		notes := manifests{r.T, r.ann}.notes("config: [{name: default/free/a, content: x}]", applyOptions{})
		require.Contains(r, notes, "by ann differs from the file")
		require.NotNil(r, r.item("free/a").Draft)
	})
}

func TestChangesNameTheAuthorOfAnotherDraft(t *testing.T) {
	free := itemAt("free/a")
	importing := func(req config.ImportRequest, items ...config.Archived) func(*reviewTeam, *client.Client) []string {
		return func(r *reviewTeam, c *client.Client) []string {
			for i := range items {
				items[i].Address = free
			}
			req.Archive = r.archive(items...)
			req.IfExists = config.IfExistsOverwrite
			req.Force = true
			return []string{call(r, c, &config.Import, &req).Steps[0].Warning}
		}
	}
	const replaces, discards, leaves = "replaces the draft of default/free/a by ann", "discards the draft of default/free/a by ann", "by ann has other content"

	for name, c := range map[string]struct {
		change func(*reviewTeam, *client.Client) []string
		want   string
	}{
		"draft": {func(r *reviewTeam, c *client.Client) []string { return r.replaceDraft(c, "free/a", "new").Problems }, replaces},
		"discard": {func(r *reviewTeam, c *client.Client) []string {
			return call(r, c, &config.DiscardDraft, &config.ChangeRequest{Address: free}).Problems
		}, discards},
		"delete": {func(r *reviewTeam, c *client.Client) []string {
			return call(r, c, &config.DeleteItem, &config.ChangeRequest{Address: free, Force: true}).Problems
		}, discards},
		"publish": {func(r *reviewTeam, c *client.Client) []string {
			return call(r, c, &config.Publish, &config.PublishRequest{Address: free, Bytes: []byte("new")}).Problems
		}, leaves},
		"import":           {importing(config.ImportRequest{}, config.Archived{Bytes: []byte("new")}), leaves},
		"unchanged import": {importing(config.ImportRequest{}, config.Archived{Bytes: []byte("released")}), leaves},
		"import as draft":  {importing(config.ImportRequest{Draft: true, DryRun: true}, config.Archived{Bytes: []byte("new")}), replaces},
		"import of a draft": {importing(config.ImportRequest{}, config.Archived{Bytes: []byte("released")}, config.Archived{
			Parts: []config.ArchivedPart{{Kind: config.PartDraft, Bytes: []byte("new")}},
		}), replaces},
	} {
		t.Run(name, func(t *testing.T) {
			withReviewTeam(t, nil, func(r *reviewTeam) {
				warningsOf := func(user *client.Client) string {
					r.must(r.publish(r.ann, "free/a", "released"))
					r.replaceDraft(r.ann, "free/a", "by hand")
					return strings.Join(c.change(r, user), "\n")
				}
				require.Contains(r, warningsOf(r.bob), c.want)
				require.NotContains(r, warningsOf(r.ann), "by ann")
			})
		})
	}

	withReviewTeam(t, nil, func(r *reviewTeam) {
		r.draft(r.ann, "shop/a", "by hand")
		require.Empty(r, r.draft(r.dee, "shop/a", "by hand").Problems)
		require.Empty(r, call(r, r.bob, &config.Publish, &config.PublishRequest{Address: shopA}).Problems)
	})
}
