package apps

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// protocols describes each version of the protocol. Nodes and agents would ignore the options of a later
// version, so the list of a released one never grows.
var protocols = []struct {
	clusterVersion uint32   // from which all nodes know it
	options        []string // that it has added
}{
	0: {options: strings.Fields(`hosts package command user env uses handles
		service service.port service.check service.check.http service.check.interval service.check.timeout
		restart restart.memory restart.unhealthy restart.on_change
		update update.canary update.promote update.batch update.healthy_for update.deadline`)},
	api.Protocol: {clusterVersion: clusterversion.AgentProtocol, options: strings.Fields(`files package_file
		service.check.https service.check.host service.check.command
		stop stop.signal stop.grace
		before_release before_release.command before_release.timeout`)},
	api.ProtocolWithMainFirst: {clusterVersion: clusterversion.StopMainFirst, options: []string{"stop.main_first"}},
}

// neededProtocol returns the oldest version of the protocol that has all options of a definition.
// Unless that is 0, it also names an option that the version before lacks.
func neededProtocol(spec *api.AppSpec) (protocol int, option string) {
	for _, name := range optionsOf(reflect.ValueOf(spec), "") {
		if since := protocolOf(name); since > protocol {
			protocol, option = since, name
		}
	}
	return protocol, option
}

// protocolOf returns the version that has added an option. One that no list has needs the newest.
func protocolOf(option string) int {
	for version, p := range protocols {
		if slices.Contains(p.options, option) {
			return version
		}
	}
	return api.NewestProtocol()
}

// optionsOf names the fields that are set in a struct, at any depth.
func optionsOf(v reflect.Value, prefix string) (options []string) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return nil
	}

	for i := range v.NumField() {
		if v.Field(i).IsZero() {
			continue
		}
		name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		options = append(options, prefix+name)
		options = append(options, optionsOf(v.Field(i), prefix+name+".")...)
	}
	return options
}

// requireProtocol rejects a definition with a new option while an older node may serve its hosts.
func requireProtocol(view *state.View, spec *api.AppSpec) error {
	protocol, option := neededProtocol(spec)
	needed := protocols[protocol].clusterVersion
	if view.ClusterVersion() >= needed {
		return nil
	}
	return errs.From(state.ErrVersionTooOld(option, needed, view.ClusterVersion())).With(errs.Detail{Field: option})
}

// guardNewOptions makes older agents reject a release with a new option, as they do any release with an error.
func guardNewOptions(release *api.HostRelease) {
	if protocol, option := neededProtocol(&release.Spec); protocol > 0 {
		release.Protocol = protocol
		release.Error = fmt.Sprintf("the agent is too old for the option %s; upgrade it", option)
	}
}
