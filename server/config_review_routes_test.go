package server_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/slow"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
)

func TestReviewOfCanariesAndSchedules(t *testing.T) {
	few := &config.Rule{Labels: map[string][]string{"track": {"beta"}}}
	prepare := func(r *reviewTeam) {
		call(r, r.ann, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "early", Rule: few, Bytes: []byte("early")})
		call(r, r.bob, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "early", Priority: new(1)})
		call(r, r.ann, &config.Publish, &config.PublishRequest{Address: itemAt("shop/b"), Bytes: []byte("alone"), At: inAnHour()})
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		r.draft(r.ann, "shop/a", "tried")
		call(r, r.bob, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "g", Rule: few, Draft: true})
		assert.Nil(r, r.item("shop/a").Draft)
		for _, name := range []string{"early", "g"} {
			r.unreviewed(attempt(r, r.ann, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: name, Rule: everyone}), "ann is the last author")
			r.unreviewed(attempt(r, r.ann, &config.PromoteGray, &config.GrayEndRequest{Address: shopA, Name: name}), "ann is the last author")
			r.unreviewed(attempt(r, r.bob, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: name, Bytes: []byte("x")}), "as a draft")
		}
		call(r, r.ann, &config.DropGray, &config.GrayEndRequest{Address: shopA, Name: "early"})
		call(r, r.bob, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "g", Rule: everyone})
		call(r, r.bob, &config.PromoteGray, &config.GrayEndRequest{Address: shopA, Name: "g"})
		require.Equal(r, "a=tried", r.served())

		r.draft(r.ann, "shop/a", "later")
		call(r, r.bob, &config.Publish, &config.PublishRequest{Address: shopA, At: inAnHour()})
		sooner := config.PublishRequest{Address: shopA, Bytes: []byte("later"), At: new(time.Now().Add(time.Minute))}
		r.unreviewed(attempt(r, r.ann, &config.Publish, &sooner), "ann is the last author")
		r.draft(r.ann, "shop/a", "not reviewed")
		time.Sleep(2 * time.Hour)
		require.Equal(r, "a=later", r.served(), "what one user has scheduled before the review is held")

		group := call(r, r.root, &config.PutGroup, &config.Group{Name: "shop", Quotes: []string{"lib"}})
		require.Len(r, group.Warnings, 1)
		assert.Contains(r, group.Warnings[0], "default/shop/b has had no review")
		call(r, r.bob, &config.Unschedule, &config.ChangeRequest{Address: itemAt("shop/b")})
		r.must(r.publishDraft(r.bob, "shop/b"))
		require.Equal(r, "a=later b=alone", r.served())
	})
}

func TestReviewOfReferencedItems(t *testing.T) {
	prepare := func(r *reviewTeam) {
		call(r, r.root, &areas.Create, &areas.CreateRequest{Name: "eu"})
		r.must(r.publish(r.ann, "net/zone", "z"))
		r.must(r.publish(r.ann, "db/host", "h.${net/zone}"))
		r.forcePublish(r.ann, "shop/a", "${db/host} ${db/port@eu}")
		r.forcePublish(r.ann, "lib/_b", "${db/ofIncluded}")
		call(r, r.ann, &config.Publish, &config.PublishRequest{Address: itemAt("shop/_s"), Bytes: []byte("${db/ofSecret}"), Secret: new(true), Force: true})
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		r.draft(r.ann, "shop/c", "${db/ofDraft}")
		for _, path := range []string{"db/host", "eu/db/host", "net/zone", "eu/db/port", "db/port", "db/ofIncluded", "db/ofSecret", "db/ofDraft"} {
			r.unreviewed(r.publish(r.ann, path, "new"), "is used by group shop")
		}
		r.unreviewed(r.publish(r.ann, "eu/shop/a", "new"), "is in group shop")
		r.unreviewed(attempt(r, r.ann, &config.DeleteItem, &config.ChangeRequest{Address: itemAt("net/zone"), Force: true}), "draft the deletion")
		r.must(r.publish(r.ann, "db/unused", "new"))

		r.review("net/zone", "y")
		require.Equal(r, "a=h.y ${db/port@eu}", r.served())
		r.review("shop/a", "plain")
		r.must(r.publish(r.ann, "net/zone", "free again"))
	})
}

func TestReviewOfDeletions(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		deletion := &config.ChangeRequest{Address: shopA}
		require.NotNil(r, call(r, r.ann, &config.DraftDeletion, deletion).Deletion)
		call(r, r.bob, &config.DraftDeletion, deletion)
		r.unreviewed(attempt(r, r.ann, &config.DeleteItem, deletion), "ann is the last author")

		r.draft(r.ann, "shop/a", "kept")
		r.unreviewed(attempt(r, r.bob, &config.DeleteItem, deletion), "draft the deletion")

		call(r, r.dee, &config.DraftDeletion, &config.ChangeRequest{Address: shopA, Force: true})
		require.Equal(r, "a=live", r.served())
		call(r, r.bob, &config.DeleteItem, deletion)
		require.Empty(r, r.served())

		call(r, r.ann, &config.Rollback, &config.RollbackRequest{Address: shopA, Number: 2})
		require.Equal(r, "a=live", r.served())
	})
}

func TestRollbackIsNoWayRoundReview(t *testing.T) {
	imported := itemAt("shop/imported")
	history := func(number uint64, content string) config.Archived {
		part := config.ArchivedPart{Kind: config.PartHistory, Number: number, By: config.ByPublish, Type: config.Text, Bytes: []byte(content)}
		return config.Archived{Address: imported, Parts: []config.ArchivedPart{part}}
	}
	prepare := func(r *reviewTeam) {
		current := config.Archived{Address: imported, Bytes: []byte("served"), Number: 1}
		r.must(r.importAs(r.ann, config.ImportRequest{}, current, history(1, "served"), history(2, "planted")))
		r.must(r.publish(r.ann, "db/host", "h"))
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		rollBack := func(a config.Address, number uint64) error {
			return attempt(r, r.ann, &config.Rollback, &config.RollbackRequest{Address: a, Number: number})
		}
		r.must(rollBack(shopA, 1))
		r.review("shop/imported", "next")
		r.unreviewed(rollBack(imported, 2), "imported history")
		r.must(rollBack(imported, 1))
		require.Equal(r, "a=old imported=served", r.served())

		r.review("shop/a", "${db/host}")
		withReference := r.item("shop/a").Release.Number
		r.review("shop/a", "plain")
		r.must(rollBack(shopA, withReference))
		r.review("shop/a", "plain")

		_, err := r.ann.Transact(r.Context(),
			client.NewStep(&config.Publish, &config.PublishRequest{Address: itemAt("db/host"), Bytes: []byte("mine")}),
			client.NewStep(&config.Rollback, &config.RollbackRequest{Address: shopA, Number: withReference}))
		r.unreviewed(err, "has since changed without review")
		r.must(r.publish(r.ann, "db/host", "mine"))
		r.unreviewed(rollBack(shopA, withReference), "has since changed without review")

		r.draft(r.ann, "shop/decoy", "${db/host}")
		r.unreviewed(rollBack(shopA, withReference), "has since changed without review")
	})
}

func (r *reviewTeam) rollBack(path string, number uint64) error {
	return attempt(r, r.ann, &config.Rollback, &config.RollbackRequest{Address: itemAt(path), Number: number})
}

func TestRollbackOfAReferencedItem(t *testing.T) {
	prepare := func(r *reviewTeam) {
		r.must(r.publish(r.ann, "db/host", "first"))
		r.must(r.publish(r.ann, "db/host", "second"))
		r.must(r.publish(r.ann, "shop/a", "${db/host}"))
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		r.must(r.rollBack("db/host", 1))

		r.must(r.publish(r.ann, "db/port", "planted"))
		r.must(r.publish(r.ann, "db/port", "harmless"))
		r.review("shop/b", "${db/port}")
		r.unreviewed(r.rollBack("db/port", 1), "was replaced before that group used the item")
		r.unreviewed(r.publish(r.ann, "db/port", "planted"), "the reference is in a release or a draft of default/shop/b")

		r.review("db/port", "reviewed")
		r.unreviewed(r.rollBack("db/port", 1), "was replaced before that group used the item")
		r.must(r.rollBack("db/port", 2))
		require.Equal(r, "a=first b=harmless", r.served())
	})
}

func TestRollbackNoticesADeletedOverride(t *testing.T) {
	prepare := func(r *reviewTeam) {
		call(r, r.root, &areas.Create, &areas.CreateRequest{Name: "asia"})
		r.must(r.publish(r.ann, "db/host", "here"))
		r.must(r.publish(r.ann, "asia/db/host", "there"))
		r.must(r.publish(r.ann, "shop/a", "${db/host}"))
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		r.must(r.rollBack("shop/a", 2))
		call(r, r.ann, &config.DeleteItem, &config.ChangeRequest{Address: itemAt("asia/db/host")})
		r.unreviewed(r.rollBack("shop/a", 3), "has since changed without review")
	})
}

func TestRollbackAndAChangeOfItsReferenceExcludeEachOther(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		for i := range 20 {
			item, target := fmt.Sprint("shop/url", i), fmt.Sprint("db/host", i)
			r.must(r.publish(r.ann, target, "good"))
			r.review(item, "${"+target+"}")
			r.review(item, "fixed")

			var rollbackErr, publishErr error
			var both sync.WaitGroup
			both.Go(func() { rollbackErr = r.rollBack(item, 1) })
			both.Go(func() { publishErr = r.publish(r.ann, target, "unreviewed") })
			both.Wait()
			require.NotEqual(r, rollbackErr == nil, publishErr == nil, "rollback: %v; publish: %v", rollbackErr, publishErr)
		}
		require.NotContains(r, r.served(), "unreviewed")
	})
}

func TestLookOutlastsWhatOthersDo(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		look := func(c *client.Client) { call(r, c, &config.ListDrafts, &config.DraftsRequest{Group: "shop"}) }
		publishAll := func(drafts ...*config.Item) error {
			req := config.PublishDraftsRequest{AsSeen: true}
			for _, d := range drafts {
				req.Items = append(req.Items, config.DraftOf{Address: d.Address, Revision: d.Revision})
			}
			return attempt(r, r.bob, &config.PublishDrafts, &req)
		}

		// Another reviewer is faster, and bob has looked with a token that cannot publish.
		token := call(r, r.root, &access.CreateToken, &access.CreateTokenRequest{User: "bob", Rules: []string{"allow read config"}})
		r.draft(r.ann, "shop/a", "seen")
		look(dial(r, r.app, token.Text))
		r.must(r.publishDraft(r.root, "shop/a"))
		kept := r.draft(r.ann, "shop/a", "unseen")
		require.ErrorContains(r, r.publishDraft(r.bob, "shop/a"), "you have not seen")

		// The author withdraws a part of the change.
		r.draft(r.ann, "shop/b", "belongs to it")
		look(r.bob)
		call(r, r.ann, &config.DiscardDraft, &config.ChangeRequest{Address: itemAt("shop/b")})
		require.ErrorContains(r, publishAll(kept), "the draft of default/shop/b that you have seen is gone")
		look(r.bob)

		// The author replaces all of it.
		call(r, r.ann, &config.DiscardDraft, &config.ChangeRequest{Address: shopA})
		other := r.draft(r.ann, "shop/c", "other")
		require.ErrorContains(r, publishAll(other), "the draft of default/shop/a that you have seen is gone")
		look(r.bob)
		r.must(publishAll(other))
		require.Equal(r, "a=seen c=other", r.served())
	})
}

func TestEachGroupListsTheDraftsThatItUses(t *testing.T) {
	prepare := func(r *reviewTeam) {
		r.must(r.publish(r.ann, "shop/a", "${shared/host}"))
		r.must(r.publish(r.ann, "till/a", "${shared/host}"))
		call(r, r.root, &config.PutGroup, &config.Group{Name: "till", Review: new(true)})
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		r.draft(r.ann, "shared/host", "h")
		r.draft(r.ann, "global/zone", "z")
		r.draft(r.ann, "lib/a", "only for shop")
		assert.Len(r, call(r, r.bob, &config.ListDrafts, &config.DraftsRequest{Group: "shop"}).Drafts, 3)
		assert.Len(r, call(r, r.bob, &config.ListDrafts, &config.DraftsRequest{Group: "till"}).Drafts, 2)
	})
}

func TestReviewOfAreasAndScopes(t *testing.T) {
	scope := config.Scope{Name: "s", Area: "test", Rule: config.Rule{Percent: 1}}
	prepare := func(r *reviewTeam) {
		for _, name := range []string{"test", "eu", "empty", "named"} {
			call(r, r.root, &areas.Create, &areas.CreateRequest{Name: name})
		}
		r.forcePublish(r.ann, "test/shop/a", "${shop/b@named} ${shop/b@missing}")
		call(r, r.root, &config.PutScope, &scope)
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		const wayOut = "--review=false"
		r.unreviewed(attempt(r, r.ann, &areas.Update, &areas.UpdateRequest{Name: "eu", Parent: new("test")}), wayOut)
		r.unreviewed(attempt(r, r.ann, &areas.Create, &areas.CreateRequest{Name: "missing"}), wayOut)
		r.unreviewed(attempt(r, r.ann, &areas.Delete, &areas.DeleteRequest{Name: "named"}), wayOut)
		r.unreviewed(attempt(r, r.ann, &config.PutScope, &config.Scope{Name: "s", Area: "test", Rule: *everyone}), wayOut)
		r.unreviewed(attempt(r, r.ann, &config.DeleteScope, &config.NameRequest{Name: "s"}), wayOut)

		call(r, r.ann, &config.PutScope, &scope)
		call(r, r.ann, &areas.Update, &areas.UpdateRequest{Name: "eu", Parent: new("empty")})
		call(r, r.ann, &areas.Create, &areas.CreateRequest{Name: "preview", Parent: "test"})
	})
}

func TestManifestLeavesDraftsForReview(t *testing.T) {
	const group = "config_groups: [{name: shop, quotes: [lib]}]\n"
	const second = "set: shop\nconfig:\n- {name: default/shop/b, content: two}\n- {name: default/shop/pw, content: hunter2, secret: true}\n"
	const first = second + "- {name: default/shop/a, content: one}\n"

	for _, rules := range [][]string{{"allow * *"}, {"allow read,draft config", "allow read secret"}} {
		withReviewTeam(t, nil, func(r *reviewTeam) {
			ci := manifests{r.T, r.user("ci", rules...)}
			inSet := applyOptions{Prune: true}
			require.Len(r, ci.apply(first, applyOptions{DryRun: true}), 3)
			require.Nil(r, r.item("shop/a").Draft)

			applied, err := ci.try(first, inSet)
			r.must(err)
			assert.Contains(r, strings.Join(applied.Notes, "\n"), "default/shop/b is not published, because group shop requires review")
			require.Equal(r, "a=live", r.served())
			waiting := r.item("shop/pw").Revision
			assert.Len(r, ci.apply(first, inSet), 3, "they differ until they are published")
			assert.Len(r, ci.apply(first, applyOptions{Check: true}), 3)
			require.Equal(r, waiting, r.item("shop/pw").Revision, "a repeated apply does not disturb the review")

			for _, path := range []string{"shop/a", "shop/b", "shop/pw"} {
				r.must(r.publishDraft(r.bob, path))
			}
			assert.Empty(r, ci.apply(first, inSet))
			require.Equal(r, "a=one b=two pw=hunter2", r.served())

			for range 2 {
				assert.Equal(r, []string{"changed config/default/shop/a deletion"}, ci.apply(second, inSet))
			}
			ci.apply(first, inSet)
			require.Nil(r, r.item("shop/a").Deletion, "listing it again withdraws the deletion")
			ci.apply(second, inSet)
			call(r, r.bob, &config.DeleteItem, &config.ChangeRequest{Address: shopA})
			assert.Empty(r, ci.apply(second, inSet))
		})
	}

	withReviewTeam(t, nil, func(r *reviewTeam) {
		ann, bob := manifests{r.T, r.ann}, manifests{r.T, r.bob}
		locked := group + "config: [{name: default/shop/a, content: one, read_only: true}]"
		ann.apply("set: shop\n"+locked, applyOptions{})
		require.Equal(r, "a=live", r.served(), "a manifest without the field keeps the review")
		bob.apply(locked, applyOptions{})
		require.Equal(r, "a=one", r.served(), "a second user's apply publishes the draft")
		assert.True(r, r.item("shop/a").ReadOnly)

		ann.rejects("set: shop\nconfig: [{name: default/shop/a, content: one, read_only: true}]", applyOptions{Prune: true}, "it requires review")
		_, err := manifests{r.T, r.dee}.try("config: [{name: default/free/a, content: x}]", applyOptions{})
		assert.True(r, errs.Has(err, errs.Forbidden), "%v", err)

		exported := ann.export()
		assert.Contains(r, exported, "review: true")
		restored := newManifests(r.T)
		restored.apply("config_groups: [{name: shop, review: true}]\nconfig: [{name: default/shop/a, content: one}]", applyOptions{})
		assert.NotNil(r, call(r, restored.Client, &config.GetItem, &config.ItemRequest{Address: shopA}).Release)
	})
}

func TestEveryItemNeedsReviewBeyondTheLimitOfReferences(t *testing.T) {
	slow.Test(t, "drafts a million references")
	prepare := func(r *reviewTeam) {
		for i := range 11 {
			var content strings.Builder
			for j := range 95_000 {
				fmt.Fprintf(&content, "${g%d/k%d}", i, j)
			}
			r.draft(r.ann, fmt.Sprint("shop/large", i), content.String())
		}
	}
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		r.unreviewed(r.publish(r.ann, "other/a", "x"), "a draft of default/shop/large9")
		call(r, r.ann, &config.DiscardDraft, &config.ChangeRequest{Address: itemAt("shop/large9")})
		r.must(r.publish(r.ann, "other/a", "x"))
		r.unreviewed(r.publish(r.ann, "g8/k94999", "x"), "a draft of default/shop/large8")
	})
}
