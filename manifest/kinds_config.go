package manifest

import (
	"cmp"
	"errors"
	"strings"

	"nekoq/manifest/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	areas "nekoq/warehouse/areas/api"
	configservice "nekoq/warehouse/config"
	config "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

func inArea(area, name string) string { return cmp.Or(area, areas.Root) + "/" + name }

var areaKind = define(kindOf[*areas.CreateRequest]{
	list:   "areas",
	name:   func(a *areas.CreateRequest) string { return a.Name },
	linked: true,
	read: func(d *draft, add func(object)) error {
		return each(d, &areas.List, &areas.ListRequest{}, func(a *areas.Area) {
			isRoot := a.Name == areas.Root
			add(object{
				item:     &areas.CreateRequest{Name: a.Name, Parent: a.Parent, Description: a.Description},
				builtIn:  isRoot,
				implicit: isRoot && a.Description == "",
			})
		})
	},
	put: func(p *plan, a *areas.CreateRequest, old *object) error {
		if !old.exists() {
			return run(p, &areas.Create, a)
		}

		parent := a.Parent
		if parent == "" && !old.builtIn {
			parent = areas.Root
		}
		return run(p, &areas.Update, &areas.UpdateRequest{Name: a.Name, Parent: &parent, Description: &a.Description})
	},
	remove: func(p *plan, a *areas.CreateRequest, _ *object) error {
		return run(p, &areas.Delete, &areas.DeleteRequest{Name: a.Name})
	},
	loses: onlyDefinition, // an area in use cannot be deleted
})

var configGroupKind = define(kindOf[*api.ConfigGroupItem]{
	list:   "config_groups",
	name:   func(g *api.ConfigGroupItem) string { return g.Name },
	linked: true,
	read: func(d *draft, add func(object)) error {
		return each(d, &config.ListGroups, &config.ListRequest{}, func(g *config.Group) {
			add(object{item: &api.ConfigGroupItem{Name: g.Name, Description: g.Description, Quotes: g.Quotes, Review: g.Review}})
		})
	},
	put: func(p *plan, g *api.ConfigGroupItem, _ *object) error {
		return run(p, &config.PutGroup, &config.Group{Name: g.Name, Description: g.Description, Quotes: g.Quotes, Review: g.Review})
	},
	remove: func(p *plan, g *api.ConfigGroupItem, _ *object) error {
		return run(p, &config.DeleteGroup, &config.NameRequest{Name: g.Name})
	},
	loses: losses{onRemoval: lossOfConfigGroup, onPut: losesNothing},
})

var scopeKind = define(kindOf[*api.ScopeItem]{
	list: "scopes",
	name: func(s *api.ScopeItem) string { return s.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &config.ListScopes, &config.ListRequest{}, func(s *config.Scope) {
			add(object{item: &api.ScopeItem{Name: s.Name, Priority: s.Priority, Rule: s.Rule, Area: s.Area}})
		})
	},
	put: func(p *plan, s *api.ScopeItem, _ *object) error {
		return run(p, &config.PutScope, &config.Scope{Name: s.Name, Priority: s.Priority, Rule: s.Rule, Area: s.Area})
	},
	remove: func(p *plan, s *api.ScopeItem, _ *object) error {
		return run(p, &config.DeleteScope, &config.NameRequest{Name: s.Name})
	},
	loses: onlyDefinition,
})

var configKind = define(kindOf[*api.ConfigItem]{
	list:   "config",
	name:   configName,
	linked: true,
	loose:  true,
	read: func(d *draft, add func(object)) error {
		return each(d, &config.ListItems, &config.ItemsRequest{}, func(i *config.Item) { add(configObject(d, i)) })
	},
	goesFirst: func(c *api.ConfigItem) bool { return c.Secret != nil }, // an override of a secret is secret
	put:       putConfig,
	remove:    removeConfig,
	loses:     losses{onRemoval: lossOfConfig, onPut: losesNothing},
})

func configName(c *api.ConfigItem) string {
	if c.Group == "" {
		return c.Name
	}
	return inArea(c.Area, c.Group+"/"+cmp.Or(c.Key, c.Name))
}

// addressOf returns the address of an item, which has either a whole path as its name, or a field for each part.
func addressOf(c *api.ConfigItem) (config.Address, error) {
	parts := strings.SplitN(configName(c), "/", 3)
	lacksGroup := c.Group == "" && (c.Area != "" || c.Key != "")
	hasTwoKeys := c.Key != "" && c.Name != ""
	hasSlash := strings.Contains(c.Area, "/") || strings.Contains(c.Group, "/")
	if len(parts) < 3 || lacksGroup || hasTwoKeys || hasSlash {
		return config.Address{}, errs.Invalid("name", c.Name, "either AREA/GROUP/KEY, or the fields area, group and key")
	}
	return config.Address{Area: parts[0], Group: parts[1], Key: parts[2]}, nil
}

func configObject(d *draft, i *config.Item) object {
	item := &api.ConfigItem{Name: i.Path(), Description: i.Description, ReadOnly: i.ReadOnly}
	o := object{
		item:     item,
		listed:   i,
		load:     func() error { return loadConfig(d, i, item) },
		revision: i.Revision,
		inputs:   map[string]any{"published": i.Release != nil},
		omits: []omission{
			oneIf(i.Deletion != nil || (i.Draft != nil && !i.AwaitsValue()), "drafts"),
			oneIf(i.Scheduled != nil, "scheduled releases"),
			{"canary releases", uint64(len(i.Gray))},
			oneIf(i.Release != nil && i.Release.Number > 1, "histories of releases"),
		},
	}

	if i.Draft != nil && !i.Draft.IsPlaceholder() {
		o.inputs["draft"] = i.Draft.Hash
	}
	if i.Deletion != nil {
		o.inputs["drafted_deletion"] = true
	}
	if len(i.Gray) > 0 || i.Scheduled != nil {
		o.deviation = `its canary or scheduled releases stay, so clients may get other content; see "nekoq config get --info"`
	}

	switch {
	case i.Release != nil && !i.Release.Secret:
		item.Type = i.Release.Type
	case i.Release != nil:
		item.Type = i.Release.Type
		item.Secret = new(true)
		item.Content = new(outgoing.Hidden)
	case i.AwaitsValue() && i.Draft != nil:
		item.Type = i.Draft.Type
		item.Secret = new(true)
		item.Content = new(outgoing.Hidden)
		o.warning = "has no value yet, so clients get an inherited one or none; fill in its content, or publish it"
	default:
		o.foreign = "without a release"
		o.isProposal = i.Review != ""
	}
	return o
}

// loadConfig adds to item what the list of items lacks: the schema, and any content that is no secret.
func loadConfig(d *draft, listed *config.Item, item *api.ConfigItem) error {
	if listed.Schema != nil {
		schema, err := call(d, &config.GetItem, &config.ItemRequest{Address: listed.Address, Which: "schema"})
		if err != nil {
			return err
		}
		item.Schema = string(schema.Bytes)
	}

	if listed.Release != nil && !listed.Release.Secret {
		release, err := call(d, &config.GetItem, &config.ItemRequest{Address: listed.Address, Which: "release"})
		if err != nil {
			return err
		}
		item.Content = new(string(release.Bytes))
		return markPlainOverride(d, listed.Address, item)
	}
	return nil
}

// markPlainOverride says that a plain item is plain if it overrides a secret. Its export would otherwise create a secret.
func markPlainOverride(d *draft, address config.Address, item *api.ConfigItem) error {
	view := d.View()
	defer view.Release()

	overrides, err := configservice.OverridesSecret(d.ctx, view, address)
	if overrides {
		item.Secret = new(false)
	}
	return err
}

func saysSecret(c *api.ConfigItem) bool { return c.Secret != nil && *c.Secret }

// putConfig lifts the settings that could reject the new content, publishes it, and applies the new settings.
func putConfig(p *plan, c *api.ConfigItem, old *object) error {
	address, err := addressOf(c)
	if err != nil {
		return err
	}
	was, exists := old.item.(*api.ConfigItem)
	if !exists {
		was = &api.ConfigItem{}
	}
	changesSchema := c.Schema != was.Schema

	var liftErr error
	hasObsoleteSchema := changesSchema && was.Schema != ""
	if was.ReadOnly || hasObsoleteSchema {
		lifted := &config.SettingsRequest{Address: address, ReadOnly: new(false)}
		if changesSchema {
			lifted.Schema = new("")
		}
		liftErr = run(p, &config.ChangeSettings, lifted)
	}

	// The draft gets the content in any case. Otherwise the items that refer to it could fail too, and hide the cause.
	publishErr := publishConfig(p, address, c, was, old)
	if errors.Is(publishErr, errAwaitsReview) && liftErr == nil {
		return putSettingsOfDraft(p, address, c, was)
	}
	if err := cmp.Or(liftErr, publishErr); err != nil {
		return err
	}

	// Settings need a permission of their own, so they are sent only if they must be.
	if !changesSchema && !c.ReadOnly && c.Description == was.Description {
		return nil
	}
	settings := &config.SettingsRequest{Address: address, Description: &c.Description, ReadOnly: &c.ReadOnly}
	if changesSchema {
		settings.Schema = &c.Schema
	}
	return run(p, &config.ChangeSettings, settings)
}

// contentAction is what a put does about the content of a configuration item.
type contentAction int

const (
	publishContent contentAction = iota
	keepSecret                   // the item hides a secret that is stored
	awaitSecret                  // the item hides a secret that is new
	lacksContent                 // the item is invalid
)

// contentActionOf decides on the item c. was is the stored item, or zero if there is none.
func contentActionOf(c, was *api.ConfigItem) contentAction {
	wasSecret := saysSecret(was)
	isSecret := wasSecret
	if c.Secret != nil {
		isSecret = *c.Secret
	}
	keepsType := c.Type == "" || c.Type == was.Type
	isNew := was.Name == ""

	switch {
	case c.Content != nil && *c.Content != outgoing.Hidden:
		return publishContent
	case c.Content != nil && !isSecret && !wasSecret: // the placeholder is then ordinary text
		return publishContent
	case isSecret && wasSecret && keepsType:
		return keepSecret
	case isSecret && isNew:
		return awaitSecret
	default:
		return lacksContent
	}
}

// keepsRelease reports whether an item repeats the stored release, which is no secret.
func keepsRelease(c, was *api.ConfigItem) bool {
	isSecret := saysSecret(was) || saysSecret(c)
	keepsType := c.Type == "" || c.Type == was.Type
	return !isSecret && keepsType && was.Content != nil && *was.Content == *c.Content
}

// publishConfig returns errAwaitsReview if it has left a draft instead.
func publishConfig(p *plan, address config.Address, c, was *api.ConfigItem, old *object) error {
	listed, _ := old.listed.(*config.Item)
	if listed != nil && listed.Deletion != nil { // the manifest lists it again
		if _, err := changeItem(p, &config.DiscardDraft, &config.ChangeRequest{Address: address}); err != nil {
			return err
		}
	}

	publish := &config.PublishRequest{Address: address, Type: c.Type, Secret: c.Secret, Comment: c.Comment}
	draftsOnly := p.mayOnlyDraft(address)
	switch contentActionOf(c, was) {
	case publishContent:
		publish.Bytes = []byte(*c.Content)
		if draftsOnly {
			if err := draftUnlessPublished(p, publish, listed, was); err != nil {
				return err
			}
			return settleDraft(p, listed)
		}

		item, err := call(p.draft, &config.Publish, publish)
		if config.NeedsReview(err) {
			return draftForReview(p, publish)
		}
		if errs.Has(err, errs.InvalidArgument) && keepsRelease(c, was) { // a forced change of another item can do that
			p.report.notef("config %s is unchanged, but invalid: %s", address.Path(), errs.From(err).Message)
			return settleDraft(p, listed)
		}
		if err != nil {
			return err
		}
		for _, w := range item.Warnings {
			p.report.notef("config %s: %s", address.Path(), w.Message)
		}
		if was.Content == nil || *was.Content != *c.Content {
			noteOlderContent(p, item)
		}
		return settleDraft(p, listed)
	case keepSecret:
		if draftsOnly && listed.Review != "" {
			return nil
		}
		return auth.Require(p.context(), p.deps.Auth, config.Publish.Needs(publish))
	case awaitSecret:
		return writePlaceholder(p, address, c.Type)
	default:
		return errs.New(errs.InvalidArgument, "content: missing; only a secret can keep its stored content").With(errs.Detail{Field: "content"})
	}
}

// writePlaceholder creates a secret that has no value yet. It is not published, so no client gets it.
func writePlaceholder(p *plan, address config.Address, contentType string) error {
	if p.req.Prune {
		return errHiddenWithPrune
	}

	empty := []byte{}
	if cmp.Or(contentType, format.TypeOf(address.Key)) == config.JSON {
		empty = []byte("{}")
	}
	return run(p, &config.WriteDraft, &config.WriteRequest{
		Address: address,
		Type:    contentType,
		Secret:  new(true),
		Bytes:   empty,
		Comment: config.PlaceholderComment,
	})
}

// removeConfig returns errAwaitsReview if it has only drafted the deletion.
func removeConfig(p *plan, c *api.ConfigItem, old *object) error {
	address, err := addressOf(c)
	if err != nil {
		return err
	}
	if c.ReadOnly {
		if err := run(p, &config.ChangeSettings, &config.SettingsRequest{Address: address, ReadOnly: new(false)}); err != nil {
			return err
		}
	}

	listed := old.listed.(*config.Item)
	if listed.Review != "" && p.mayOnlyDraft(address) {
		return draftDeletion(p, listed)
	}
	_, err = changeItem(p, &config.DeleteItem, &config.ChangeRequest{Address: address})
	if config.NeedsReview(err) {
		return draftDeletion(p, listed)
	}
	return err
}
