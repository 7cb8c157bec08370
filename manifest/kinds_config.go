package manifest

import (
	"cmp"
	"strings"

	"nekoq/manifest/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

func inArea(area, name string) string { return cmp.Or(area, areas.Root) + "/" + name }

var areaKind = define(kindOf[*areas.CreateRequest]{
	list: "areas", name: func(a *areas.CreateRequest) string { return a.Name }, linked: true,
	read: func(d *draft, add func(object)) error {
		return each(d, &areas.List, &areas.ListRequest{}, func(a *areas.Area) {
			add(object{
				item:    &areas.CreateRequest{Name: a.Name, Parent: a.Parent, Description: a.Description},
				builtIn: a.Name == areas.Root, implicit: a.Name == areas.Root && a.Description == "",
			})
		})
	},
	put: func(p *plan, a *areas.CreateRequest, old *object) error {
		if old.item == nil {
			return run(p, &areas.Create, a)
		}
		parent := cmp.Or(a.Parent, when(!old.builtIn, areas.Root))
		return run(p, &areas.Update, &areas.UpdateRequest{Name: a.Name, Parent: &parent, Description: &a.Description})
	},
	remove: func(p *plan, a *areas.CreateRequest, _ *object) error {
		return run(p, &areas.Delete, &areas.DeleteRequest{Name: a.Name})
	},
})

var configGroupKind = define(kindOf[*api.ConfigGroupItem]{
	list: "config_groups", name: func(g *api.ConfigGroupItem) string { return g.Name }, linked: true,
	read: func(d *draft, add func(object)) error {
		return each(d, &config.ListGroups, &config.ListRequest{}, func(g *config.Group) {
			add(object{item: &api.ConfigGroupItem{Name: g.Name, Description: g.Description, Quotes: g.Quotes}})
		})
	},
	put: func(p *plan, g *api.ConfigGroupItem, _ *object) error {
		return run(p, &config.PutGroup, &config.Group{Name: g.Name, Description: g.Description, Quotes: g.Quotes})
	},
	remove: func(p *plan, g *api.ConfigGroupItem, _ *object) error {
		return run(p, &config.DeleteGroup, &config.NameRequest{Name: g.Name})
	},
})

var configKind = define(kindOf[*api.ConfigItem]{
	list: "config", name: configName, linked: true, loose: true,
	read: func(d *draft, add func(object)) error {
		return each(d, &config.ListItems, &config.ItemsRequest{}, func(i *config.Item) { add(configObject(d, i)) })
	},
	put: putConfig,
	remove: func(p *plan, c *api.ConfigItem, _ *object) error {
		address, err := addressOf(c)
		if c.ReadOnly {
			err = run(p, &config.ChangeSettings, &config.SettingsRequest{Address: address, ReadOnly: new(false)})
		}
		return cmp.Or(err, run(p, &config.DeleteItem, &config.ChangeRequest{Address: address}))
	},
})

func configName(c *api.ConfigItem) string {
	if c.Group == "" {
		return c.Name
	}
	return inArea(c.Area, c.Group+"/"+cmp.Or(c.Key, c.Name))
}

func addressOf(c *api.ConfigItem) (config.Address, error) {
	parts := strings.SplitN(configName(c), "/", 3)
	if len(parts) < 3 || (c.Group == "" && c.Area+c.Key != "") || (c.Key != "" && c.Name != "") || strings.Contains(c.Area+c.Group, "/") {
		return config.Address{}, errs.Invalid("name", c.Name, "either AREA/GROUP/KEY, or the fields area, group and key")
	}
	return config.Address{Area: parts[0], Group: parts[1], Key: parts[2]}, nil
}

func configObject(d *draft, i *config.Item) object {
	item := &api.ConfigItem{Name: i.Path(), Description: i.Description, ReadOnly: i.ReadOnly}
	o := object{item: item, revision: i.Revision, inputs: map[string]any{"published": i.Release != nil}}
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
	}

	get := func(which string, text *string) error {
		content, err := call(d, &config.GetItem, &config.ItemRequest{Address: i.Address, Which: which})
		if err == nil {
			*text = string(content.Bytes)
		}
		return err
	}
	o.load = func() (err error) {
		if i.Schema != nil {
			err = get("schema", &item.Schema)
		}
		if i.Release != nil && !i.Release.Secret {
			item.Content = new("")
			err = cmp.Or(err, get("release", item.Content))
		}
		return err
	}
	return o
}

// putConfig lifts the settings that could reject the new content, publishes it, and applies the new settings.
func putConfig(p *plan, c *api.ConfigItem, old *object) error {
	address, err := addressOf(c)
	if err != nil {
		return err
	}
	was, _ := old.item.(*api.ConfigItem)
	was = cmp.Or(was, &api.ConfigItem{})

	settings := &config.SettingsRequest{Address: address, ReadOnly: new(false)}
	if c.Schema != was.Schema {
		settings.Schema = new("")
	}
	if was.ReadOnly || (was.Schema != "" && settings.Schema != nil) {
		err = run(p, &config.ChangeSettings, settings)
	}
	if err := cmp.Or(err, publishConfig(p, address, c, was)); err != nil {
		return err
	}

	if settings.Schema != nil {
		settings.Schema = &c.Schema
	} else if !c.ReadOnly && c.Description == was.Description {
		return nil // settings need a permission of their own
	}
	settings.Description = &c.Description
	settings.ReadOnly = &c.ReadOnly
	return run(p, &config.ChangeSettings, settings)
}

func publishConfig(p *plan, address config.Address, c, was *api.ConfigItem) error {
	secret := *cmp.Or(c.Secret, was.Secret, new(false))
	hidden := c.Content == nil || *c.Content == outgoing.Hidden
	publish := &config.PublishRequest{Address: address, Type: c.Type, Secret: c.Secret, Comment: c.Comment}
	switch {
	case !hidden || (c.Content != nil && !secret && was.Secret == nil):
		publish.Bytes = append([]byte{}, *c.Content...)
		return run(p, &config.Publish, publish)
	case secret && was.Secret != nil && cmp.Or(c.Type, was.Type) == was.Type:
		return auth.Require(p.context(), p.deps.Auth, config.Publish.Needs(publish))
	case !secret || was.Name != "":
		return errs.New(errs.InvalidArgument, "content: missing; only a secret can keep its stored content").With(errs.Detail{Field: "content"})
	case p.req.Prune:
		return errHiddenWithPrune
	}

	empty := when(cmp.Or(c.Type, format.TypeOf(address.Key)) == config.JSON, "{}")
	return run(p, &config.WriteDraft, &config.WriteRequest{
		Address: address, Type: c.Type, Secret: &secret, Bytes: append([]byte{}, empty...), Comment: config.PlaceholderComment,
	})
}
