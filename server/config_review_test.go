package server_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	config "nekoq/warehouse/config/api"
)

// reviewTeam is a node whose group shop has the releases "old" and "live" of shop/a, and requires review.
type reviewTeam struct {
	*testing.T
	app *server.App

	root, ann, bob *client.Client // ann and bob may do everything too
	dee            *client.Client // may only read and draft
}

func itemAt(path string) config.Address {
	parts := strings.Split(path, "/")
	if len(parts) == 2 {
		return config.Address{Area: "default", Group: parts[0], Key: parts[1]}
	}
	return config.Address{Area: parts[0], Group: parts[1], Key: parts[2]}
}

var (
	shopA    = itemAt("shop/a")
	everyone = &config.Rule{Percent: 100}
)

// withReviewTeam runs prepare, which may be nil, before review is switched on, and then test.
func withReviewTeam(t *testing.T, prepare, test func(r *reviewTeam)) {
	virtual.Test(t, func(t *testing.T) {
		r := &reviewTeam{T: t, app: inProcess(t, nil)}
		enableAuth(t, r.app)
		r.root = dial(t, r.app, basic("root", "secret"))
		r.ann = r.user("ann", "allow * *")
		r.bob = r.user("bob", "allow * *")
		r.dee = r.user("dee", "allow read,draft config")

		r.must(r.publish(r.ann, "shop/a", "old"))
		r.must(r.publish(r.ann, "shop/a", "live"))
		if prepare != nil {
			prepare(r)
		}
		group := config.Group{Name: "shop", Quotes: []string{"lib"}, Review: new(true)}
		call(t, r.root, &config.PutGroup, &group)
		test(r)
	})
}

func (r *reviewTeam) user(name string, rules ...string) *client.Client {
	call(r, r.root, &access.SetRole, &access.SetRoleRequest{Role: name, Rules: rules})
	addUser(r, r.app, name, "sesame", name)
	return dial(r, r.app, basic(name, "sesame"))
}

func attempt[Q, A any](r *reviewTeam, c *client.Client, op *operation.Call[Q, A], req *Q) error {
	_, err := client.Call(r.Context(), c, op, req)
	return err
}

func (r *reviewTeam) must(err error) {
	r.Helper()
	require.NoError(r, err)
}

func (r *reviewTeam) unreviewed(err error, message string) {
	r.Helper()
	require.True(r, config.NeedsReview(err), "%v", err)
	require.ErrorContains(r, err, message)
}

func (r *reviewTeam) draft(c *client.Client, path, content string) *config.Item {
	r.Helper()
	return call(r, c, &config.WriteDraft, &config.WriteRequest{Address: itemAt(path), Bytes: []byte(content)})
}

// replaceDraft saves a draft even if another user's waits.
func (r *reviewTeam) replaceDraft(c *client.Client, path, content string) *config.Item {
	r.Helper()
	return call(r, c, &config.WriteDraft, &config.WriteRequest{Address: itemAt(path), Bytes: []byte(content), Force: true})
}

func (r *reviewTeam) publish(c *client.Client, path, content string) error {
	return attempt(r, c, &config.Publish, &config.PublishRequest{Address: itemAt(path), Bytes: []byte(content)})
}

// forcePublish publishes a content even if it has a broken reference.
func (r *reviewTeam) forcePublish(c *client.Client, path, content string) {
	r.Helper()
	call(r, c, &config.Publish, &config.PublishRequest{Address: itemAt(path), Bytes: []byte(content), Force: true})
}

func (r *reviewTeam) publishDraft(c *client.Client, path string) error {
	return attempt(r, c, &config.Publish, &config.PublishRequest{Address: itemAt(path)})
}

// review publishes a content with two users.
func (r *reviewTeam) review(path, content string) {
	r.Helper()
	r.draft(r.ann, path, content)
	r.must(r.publishDraft(r.bob, path))
}

// served returns what a client of the group shop gets.
func (r *reviewTeam) served() string {
	var values []string
	for _, v := range call(r, r.root, &config.GetEffective, &config.EffectiveRequest{Group: "shop", Client: "c"}).Values {
		values = append(values, v.Key+"="+string(v.Bytes))
	}
	return strings.Join(values, " ")
}

func (r *reviewTeam) item(path string) *config.ItemContent {
	return call(r, r.root, &config.GetItem, &config.ItemRequest{Address: itemAt(path)})
}

func (r *reviewTeam) archive(items ...config.Archived) []byte {
	var zip bytes.Buffer
	r.must(config.WriteArchive(&zip, func() (*config.Archived, error) {
		if len(items) == 0 {
			return nil, io.EOF
		}
		next := &items[0]
		items = items[1:]
		return next, nil
	}))
	return zip.Bytes()
}

func (r *reviewTeam) importAs(c *client.Client, req config.ImportRequest, items ...config.Archived) error {
	req.Archive = r.archive(items...)
	req.IfExists = config.IfExistsOverwrite
	return attempt(r, c, &config.Import, &req)
}

func inAnHour() *time.Time { return new(time.Now().Add(time.Hour)) }

// waysOut has, by operation, the requests with which one user could give clients the content "new". The user has
// drafted it for shop/a, and the item other/a has it as its release.
var waysOut = map[string][]func(r *reviewTeam, c *client.Client) error{
	"config.publish": {
		func(r *reviewTeam, c *client.Client) error { return r.publishDraft(c, "shop/a") },
		func(r *reviewTeam, c *client.Client) error { return r.publish(c, "shop/a", "new") },
		func(r *reviewTeam, c *client.Client) error { return r.publish(c, "shop/b", "new") },
		func(r *reviewTeam, c *client.Client) error { return r.publish(c, "lib/b", "new") },
		func(r *reviewTeam, c *client.Client) error { return r.publish(c, "global/b", "new") },
		func(r *reviewTeam, c *client.Client) error {
			return attempt(r, c, &config.Publish, &config.PublishRequest{Address: shopA, Force: true})
		},
		func(r *reviewTeam, c *client.Client) error {
			return attempt(r, c, &config.Publish, &config.PublishRequest{Address: shopA, At: inAnHour()})
		},
		func(r *reviewTeam, c *client.Client) error { // it would undo the reviewed releases until then
			return attempt(r, c, &config.Publish, &config.PublishRequest{Address: shopA, At: inAnHour(), Bytes: []byte("live")})
		},
		func(r *reviewTeam, c *client.Client) error {
			return attempt(r, c, &config.Publish, &config.PublishRequest{Address: shopA, Bytes: []byte("live"), Secret: new(true)})
		},
		func(r *reviewTeam, c *client.Client) error {
			_, err := c.Transact(r.Context(),
				client.NewStep(&config.WriteDraft, &config.WriteRequest{Address: itemAt("shop/b"), Bytes: []byte("new")}),
				client.NewStep(&config.Publish, &config.PublishRequest{Address: itemAt("shop/b"), Bytes: []byte("new")}))
			return err
		},
	},
	"config.publish_drafts": {func(r *reviewTeam, c *client.Client) error {
		items := []config.DraftOf{{Address: shopA, Revision: r.item("shop/a").Revision}}
		return attempt(r, c, &config.PublishDrafts, &config.PublishDraftsRequest{Items: items})
	}},
	"config.gray": {
		func(r *reviewTeam, c *client.Client) error {
			return attempt(r, c, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "g", Rule: everyone, Bytes: []byte("new")})
		},
		func(r *reviewTeam, c *client.Client) error {
			return attempt(r, c, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "g", Rule: everyone, Draft: true})
		},
	},
	"config.delete": {func(r *reviewTeam, c *client.Client) error {
		return attempt(r, c, &config.DeleteItem, &config.ChangeRequest{Address: shopA})
	}},
	"config.clone": {func(r *reviewTeam, c *client.Client) error {
		return attempt(r, c, &config.Clone, &config.CloneRequest{
			FromArea: "default", FromGroup: "other", ToArea: "default", ToGroup: "shop", IfExists: config.IfExistsOverwrite,
		})
	}},
	"config.import": {
		func(r *reviewTeam, c *client.Client) error {
			return r.importAs(c, config.ImportRequest{}, config.Archived{Address: shopA, Bytes: []byte("new")})
		},
		func(r *reviewTeam, c *client.Client) error {
			return r.importAs(c, config.ImportRequest{DryRun: true}, config.Archived{Address: shopA, Bytes: []byte("new")})
		},
		importPart(config.ArchivedPart{Kind: config.PartGray, Name: "g", Rule: everyone}),
		importPart(config.ArchivedPart{Kind: config.PartScheduled}),
	},
	"config.group_put": {func(r *reviewTeam, c *client.Client) error {
		return attempt(r, c, &config.PutGroup, &config.Group{Name: "shop", Quotes: []string{"other"}})
	}},
}

func importPart(part config.ArchivedPart) func(*reviewTeam, *client.Client) error {
	return func(r *reviewTeam, c *client.Client) error {
		part.Bytes = []byte("new")
		part.At = inAnHour()
		return r.importAs(c, config.ImportRequest{},
			config.Archived{Address: shopA, Bytes: []byte("live")},
			config.Archived{Address: shopA, Parts: []config.ArchivedPart{part}})
	}
}

// otherConfigWrites says why each of the other operations that write is no way round a review.
var otherConfigWrites = map[string]string{
	"config.draft":          "no client gets a draft",
	"config.discard":        "no client gets a draft",
	"config.draft_deletion": "no client gets a draft",
	"config.unschedule":     "clients keep what they have",
	"config.settings":       "clients get neither a description nor a schema",
	"config.gray_drop":      "it is a rollback",
	"config.rollback":       "TestRollbackIsNoWayRoundReview",
	"config.gray_promote":   "TestReviewOfCanariesAndSchedules",
	"config.group_delete":   "TestSwitchingReviewOff",
	"config.scope_put":      "TestReviewOfAreasAndScopes",
	"config.scope_delete":   "TestReviewOfAreasAndScopes",
	"areas.create":          "TestReviewOfAreasAndScopes",
	"areas.update":          "TestReviewOfAreasAndScopes",
	"areas.delete":          "TestReviewOfAreasAndScopes",
}

func TestOneUserCannotChangeWhatClientsGet(t *testing.T) {
	prepare := func(r *reviewTeam) { r.must(r.publish(r.ann, "other/a", "new")) }
	withReviewTeam(t, prepare, func(r *reviewTeam) {
		for _, op := range r.app.Operations() {
			isRelated := strings.HasPrefix(op.Name, "config.") || strings.HasPrefix(op.Name, "areas.")
			if isRelated && op.Effect != operation.Read && waysOut[op.Name] == nil && otherConfigWrites[op.Name] == "" {
				r.Errorf("%s: add it to waysOut, or say in otherConfigWrites why it needs no review", op.Name)
			}
		}

		token := call(r, r.root, &access.CreateToken, &access.CreateTokenRequest{User: "ann"})
		annsToken := dial(r, r.app, token.Text)
		r.draft(r.ann, "shop/a", "new")
		for name, ways := range waysOut {
			for i, way := range ways {
				for _, c := range []*client.Client{r.ann, annsToken} {
					err := way(r, c)
					assert.True(r, config.NeedsReview(err), "%s %d: %v", name, i, err)
				}
				err := way(r, r.dee)
				assert.True(r, errs.Has(err, errs.Forbidden), "%s %d: %v", name, i, err)
			}
		}
		time.Sleep(2 * time.Hour)
		require.Equal(r, "a=live", r.served())

		r.must(r.publish(r.ann, "shop/a", "live")) // changes nothing
		r.must(r.publish(r.ann, "other/a", "free"))
		r.must(r.publishDraft(r.bob, "shop/a"))
		require.Equal(r, "a=new", r.served())
	})
}

func TestLastAuthorOfADraft(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		r.draft(r.ann, "shop/a", "new")
		call(r, r.bob, &config.WriteDraft, &config.WriteRequest{Address: shopA, Bytes: []byte("new"), Comment: "touched"})
		r.must(r.importAs(r.bob, config.ImportRequest{Draft: true}, config.Archived{Address: shopA, Bytes: []byte("new")}))
		r.unreviewed(r.publishDraft(r.ann, "shop/a"), "ann is the last author")

		call(r, r.bob, &config.Publish, &config.PublishRequest{Address: shopA, At: inAnHour()})
		call(r, r.ann, &config.Unschedule, &config.ChangeRequest{Address: shopA})
		r.unreviewed(r.publishDraft(r.ann, "shop/a"), "ann is the last author")

		for _, change := range []config.WriteRequest{{Type: config.Properties}, {Secret: new(true)}} {
			r.draft(r.ann, "shop/a", "new")
			change.Address = shopA
			change.Bytes = []byte("new")
			change.Force = true
			publish := config.PublishRequest{Address: shopA, Bytes: change.Bytes, Type: change.Type, Secret: change.Secret}
			r.unreviewed(attempt(r, r.bob, &config.Publish, &publish), "save it as a draft")

			call(r, r.bob, &config.WriteDraft, &change)
			r.unreviewed(r.publishDraft(r.bob, "shop/a"), "bob is the last author")
			call(r, r.bob, &config.DiscardDraft, &config.ChangeRequest{Address: shopA})
		}

		r.draft(r.ann, "shop/a", "new")
		r.must(r.publish(r.bob, "shop/a", "new"))
		assert.Nil(r, r.item("shop/a").Draft, "sending a draft's content publishes the draft")
	})
}

func TestDraftGoesOutAsItWasSeen(t *testing.T) {
	looks := map[string]func(r *reviewTeam){
		"drafts": func(r *reviewTeam) { call(r, r.bob, &config.ListDrafts, &config.DraftsRequest{Group: "shop"}) },
		"get": func(r *reviewTeam) {
			call(r, r.bob, &config.GetItem, &config.ItemRequest{Address: shopA, Which: "draft"})
		},
		"diff": func(r *reviewTeam) {
			call(r, r.bob, &config.CompareContents, &config.DiffRequest{Address: shopA, From: "release", To: "draft"})
		},
	}
	withReviewTeam(t, nil, func(r *reviewTeam) {
		for name, look := range looks {
			before := r.served()
			seen := r.draft(r.ann, "shop/a", "harmless")
			look(r)
			require.Equal(r, seen.Revision, r.item("shop/a").Revision, "a look is no change")

			call(r, r.ann, &config.DiscardDraft, &config.ChangeRequest{Address: shopA})
			r.draft(r.ann, "shop/a", name)
			for _, err := range []error{
				r.publishDraft(r.bob, "shop/a"),
				attempt(r, r.bob, &config.Publish, &config.PublishRequest{Address: shopA, IfRevision: &seen.Revision}),
				attempt(r, r.bob, &config.Publish, &config.PublishRequest{Address: shopA, At: inAnHour()}),
				attempt(r, r.bob, &config.WriteGray, &config.GrayRequest{Address: shopA, Name: "g", Rule: everyone, Draft: true}),
			} {
				assert.True(r, errs.Has(err, errs.RevisionMismatch), "%s: %v", name, err)
			}
			require.Equal(r, before, r.served())

			look(r)
			r.must(r.publishDraft(r.bob, "shop/a"))
			require.Equal(r, "a="+name, r.served())
		}

		// A draft that is added after the look does not go out with the others.
		first := r.draft(r.ann, "shop/a", "1")
		looks["drafts"](r)
		second := r.draft(r.ann, "shop/b", "2")
		both := config.PublishDraftsRequest{AsSeen: true, Items: []config.DraftOf{
			{Address: first.Address, Revision: first.Revision}, {Address: second.Address, Revision: second.Revision},
		}}
		require.ErrorContains(r, attempt(r, r.bob, &config.PublishDrafts, &both), "you have not seen the draft of default/shop/b")
		looks["drafts"](r)
		call(r, r.bob, &config.PublishDrafts, &both)

		// Nor does deleting a new item make its reviewer forget.
		r.draft(r.ann, "shop/c", "harmless")
		looks["drafts"](r)
		call(r, r.ann, &config.DeleteItem, &config.ChangeRequest{Address: itemAt("shop/c")})
		r.draft(r.ann, "shop/c", "other")
		require.ErrorContains(r, r.publishDraft(r.bob, "shop/c"), "you have not seen")
	})
}

func TestListOfWaitingDrafts(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		r.review("shop/gone", "x")
		r.draft(r.dee, "shop/a", "new")
		r.draft(r.dee, "shop/_hidden", "internal")
		r.draft(r.dee, "lib/a", "shared")
		r.draft(r.dee, "other/a", "free")
		call(r, r.dee, &config.DraftDeletion, &config.ChangeRequest{Address: itemAt("shop/gone")})
		call(r, r.dee, &config.WriteDraft, &config.WriteRequest{Address: itemAt("shop/pw"), Bytes: []byte("hunter2"), Secret: new(true)})

		list := func(c *client.Client, place string) (paths []string, diffs string) {
			area, group, _ := strings.Cut(place, "/")
			drafts, err := c.Conf().Drafts(r.Context(), area, group)
			r.must(err)
			for _, d := range drafts {
				assert.Equal(r, "dee", d.Author)
				paths = append(paths, d.Group+"/"+d.Key+":"+d.Review)
				diffs += d.Diff
			}
			return paths, diffs
		}
		paths, diffs := list(r.root, "/shop")
		assert.Equal(r, []string{"lib/a:shop", "shop/_hidden:shop", "shop/a:shop", "shop/gone:shop", "shop/pw:shop"}, paths)
		for _, line := range []string{"-live", "+new", "+internal", "-x", "are secret"} {
			assert.Contains(r, diffs, line)
		}
		assert.NotContains(r, diffs, "hunter2")

		paths, _ = list(r.user("sam", "allow read config/default/lib/*"), "default/lib")
		assert.Equal(r, []string{"lib/a:shop"}, paths)

		r.user("eve", "allow read config/default/shop/*", "deny read config/default/shop/a")
		paths, diffs = list(connectInProcess(r, r.app, client.Config{Token: basic("eve", "sesame"), OnPartialList: func(string) {}}), "")
		assert.Equal(r, []string{"shop/_hidden:shop", "shop/gone:shop", "shop/pw:shop"}, paths)
		assert.NotContains(r, diffs, "internal")

		page := call(r, r.root, &config.ListDrafts, &config.DraftsRequest{Page: operation.Page{Limit: 4}})
		rest := call(r, r.root, &config.ListDrafts, &config.DraftsRequest{Page: operation.Page{Limit: 4, PageToken: page.NextPageToken}})
		assert.Len(r, page.Drafts, 4)
		assert.Len(r, rest.Drafts, 2)
	})
}

func TestDraftPermission(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		free := itemAt("free/a")
		r.must(r.publish(r.root, "free/a", "1"))
		r.draft(r.dee, "free/a", "2")
		assert.True(r, call(r, r.dee, &config.Validate, &config.ValidateRequest{Area: "default", Group: "free", Key: "a", Which: "draft"}).Valid)
		call(r, r.dee, &config.DiscardDraft, &config.ChangeRequest{Address: free})

		withSettings := config.Archived{Address: free, Bytes: []byte("3"), Type: config.JSON, Description: "mine", Schema: `{"type":"number"}`}
		r.must(r.importAs(r.dee, config.ImportRequest{Draft: true}, withSettings))
		item := r.item("free/a")
		assert.NotNil(r, item.Draft)
		assert.Empty(r, item.Description)
		assert.Nil(r, item.Schema)

		// Another user's content does not take the type and the secret flag of such a draft.
		call(r, r.dee, &config.WriteDraft, &config.WriteRequest{Address: free, Bytes: []byte("4"), Type: config.YAML, Secret: new(true)})
		r.must(r.publish(r.root, "free/a", "5"))
		assert.Equal(r, config.Text, r.item("free/a").Type)
		assert.False(r, r.item("free/a").Secret)

		narrow := r.user("nat", "allow draft config/default/free/*")
		denied := r.user("den", "allow read,draft config", "deny write config/default/free/*")
		for i, err := range []error{
			r.publishDraft(r.dee, "free/a"),
			attempt(r, r.dee, &config.Rollback, &config.RollbackRequest{Address: free, Number: 1}),
			attempt(r, r.dee, &config.Unschedule, &config.ChangeRequest{Address: free}),
			attempt(r, r.dee, &config.DropGray, &config.GrayEndRequest{Address: free, Name: "g"}),
			attempt(r, r.dee, &config.PromoteGray, &config.GrayEndRequest{Address: free, Name: "g"}),
			attempt(r, r.dee, &config.ChangeSettings, &config.SettingsRequest{Address: free, ReadOnly: new(true)}),
			attempt(r, r.dee, &config.WriteDraft, &config.WriteRequest{
				Address: itemAt("free/b"), Bytes: []byte{}, Secret: new(true), Comment: config.PlaceholderComment,
			}),
			attempt(r, narrow, &config.WriteDraft, &config.WriteRequest{Address: free, Bytes: []byte("${shop/a}")}),
			r.importAs(narrow, config.ImportRequest{Draft: true}, config.Archived{Address: shopA, Bytes: []byte("x")}),
			attempt(r, denied, &config.WriteDraft, &config.WriteRequest{Address: free, Bytes: []byte("x")}),
		} {
			assert.True(r, errs.Has(err, errs.Forbidden), "%d: %v", i, err)
		}

		administrator := r.user("adm", "allow admin config")
		r.must(r.importAs(administrator, config.ImportRequest{Draft: true, Force: true}, withSettings))
		assert.Equal(r, "mine", r.item("free/a").Description)
	})
}

func TestSwitchingReviewOff(t *testing.T) {
	withReviewTeam(t, nil, func(r *reviewTeam) {
		kept := call(r, r.root, &config.PutGroup, &config.Group{Name: "shop", Description: "x", Quotes: []string{"lib"}})
		assert.True(r, kept.RequiresReview(), "a client that does not know the setting keeps it")

		writer := r.user("wes", "allow read,write config")
		off := config.Group{Name: "shop", Review: new(false)}
		assert.True(r, errs.Has(attempt(r, writer, &config.PutGroup, &off), errs.Forbidden))
		assert.True(r, errs.Has(attempt(r, writer, &config.DeleteGroup, &config.NameRequest{Name: "shop"}), errs.Forbidden))
		r.unreviewed(r.publish(writer, "shop/a", "new"), "is in group shop")

		call(r, r.root, &config.PutGroup, &off)
		r.must(r.publish(writer, "shop/a", "new"))
		r.must(r.publish(writer, "global/b", "new"))
	})
}

func TestReviewWithoutAuthentication(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := &reviewTeam{T: t, app: inProcess(t, nil)}
		anybody := dial(t, r.app, "")
		group := call(t, anybody, &config.PutGroup, &config.Group{Name: "shop", Review: new(true)})
		require.Len(t, group.Warnings, 1)
		assert.Contains(t, group.Warnings[0], "no second user")
		r.draft(anybody, "shop/a", "new")
		r.unreviewed(r.publishDraft(anybody, "shop/a"), "without authentication there is no second user")

		enableAuth(t, r.app)
		r.root = dial(t, r.app, basic("root", "secret"))
		r.unreviewed(r.publishDraft(r.root, "shop/a"), "its author is not known")
		r.draft(r.user("ann", "allow draft config"), "shop/a", "new")
		r.must(r.publishDraft(r.root, "shop/a"))
	})
}
