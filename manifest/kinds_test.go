package manifest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
	"nekoq/services/outgoing"
	config "nekoq/warehouse/config/api"
)

func TestEveryListHasOneKind(t *testing.T) {
	var lists, ofKinds []string
	for list := range new(api.Manifest).Lists() {
		lists = append(lists, list)
	}
	for _, k := range kinds {
		ofKinds = append(ofKinds, k.list)
	}
	require.ElementsMatch(t, lists, ofKinds)
}

// TestManifestLosses of package server tries what these declare.
func TestEveryKindDeclaresItsLosses(t *testing.T) {
	for _, k := range kinds {
		require.NotNil(t, k.loses.onRemoval, k.list)
		require.NotNil(t, k.loses.onPut, k.list)
	}
}

func TestAConfigItemHasOneFormOfAddress(t *testing.T) {
	for _, c := range []api.ConfigItem{
		{Name: "default/shop/db/url"},
		{Group: "shop", Name: "db/url"},
		{Area: "default", Group: "shop", Key: "db/url"},
	} {
		address, err := addressOf(&c)
		require.NoError(t, err)
		require.Equal(t, config.Address{Area: "default", Group: "shop", Key: "db/url"}, address)
	}

	for _, c := range []api.ConfigItem{
		{Name: "shop/url"},
		{Area: "eu", Name: "default/shop/url"},
		{Group: "shop", Name: "url", Key: "url"},
		{Group: "shop/db", Key: "url"},
	} {
		_, err := addressOf(&c)
		require.Error(t, err, "%+v", c)
	}
}

func TestWhatBecomesOfAConfigItemsContent(t *testing.T) {
	type item = api.ConfigItem
	hidden := new(outgoing.Hidden)
	plain := item{Name: "default/shop/url", Type: "text"}
	secret := item{Name: "default/shop/url", Type: "text", Secret: new(true)}

	for name, c := range map[string]struct {
		sent, stored item
		want         contentAction
	}{
		"a new value of a secret":         {item{Content: new("")}, secret, publishContent},
		"text that looks hidden":          {item{Content: hidden}, plain, publishContent},
		"a hidden secret":                 {item{Content: hidden}, secret, keepSecret},
		"a secret without content":        {item{Type: "text"}, secret, keepSecret},
		"a hidden secret that is new":     {item{Content: hidden, Secret: new(true)}, item{}, awaitSecret},
		"text without content":            {item{}, plain, lacksContent},
		"a hidden secret of another type": {item{Content: hidden, Type: "json"}, secret, lacksContent},
		"a hidden secret made public":     {item{Content: hidden, Secret: new(false)}, secret, lacksContent},
		"a hidden secret over text":       {item{Content: hidden, Secret: new(true)}, plain, lacksContent},
	} {
		require.Equal(t, c.want, contentActionOf(&c.sent, &c.stored), name)
	}
}
