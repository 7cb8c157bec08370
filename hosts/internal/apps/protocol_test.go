package apps

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

// An agent ignores an option that it does not know, and would run the app without it.
func TestTheOldestAgentKnowsEveryOption(t *testing.T) {
	known := strings.Fields(`hosts package command user env uses handles files package_file
		service service.port service.check service.check.http service.check.https service.check.host service.check.command
		service.check.interval service.check.timeout
		restart restart.memory restart.unhealthy restart.on_change
		update update.canary update.promote update.batch update.healthy_for update.deadline
		stop stop.signal stop.grace stop.main_first
		before_release before_release.command before_release.timeout`)

	require.ElementsMatch(t, known, optionsOf(reflect.TypeFor[api.AppSpec](), ""),
		"a release with a new option needs a new version of the protocol; see api.HostRelease.Protocol")
}

// optionsOf names the fields of a struct, at any depth.
func optionsOf(typ reflect.Type, prefix string) (options []string) {
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct {
		return nil
	}

	for field := range typ.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		options = append(options, prefix+name)
		options = append(options, optionsOf(field.Type, prefix+name+".")...)
	}
	return options
}

// With other bytes, applying the same file again would roll out a release.
func TestAStoredDefinitionKeepsItsEncoding(t *testing.T) {
	const stored = `{"command":["shop"],"service":{"check":{"https":"/","host":"shop","command":["check"]}},` +
		`"stop":{"signal":"INT","grace":"5s"},"files":{"a":"b"},"package_file":"shop","before_release":{"command":["migrate"],"timeout":"5s"}}`
	var spec api.AppSpec
	require.NoError(t, json.Unmarshal([]byte(stored), &spec))

	encoded, err := json.Marshal(&spec)
	require.NoError(t, err)
	require.Equal(t, stored, string(encoded))
}
