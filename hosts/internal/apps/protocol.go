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

// baseOptions are the options that nodes and agents of protocol 0 know. They would ignore any other,
// so this list never grows.
var baseOptions = strings.Fields(`hosts package command user env uses handles
	service service.port service.check service.check.http service.check.interval service.check.timeout
	restart restart.memory restart.unhealthy restart.on_change
	update update.canary update.promote update.batch update.healthy_for update.deadline`)

// newOption names an option that a definition sets and that needs api.Protocol, or returns "".
func newOption(spec *api.AppSpec) string { return newOptionIn(reflect.ValueOf(spec), "") }

func newOptionIn(v reflect.Value, prefix string) string {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return ""
	}

	for i := range v.NumField() {
		if v.Field(i).IsZero() {
			continue
		}
		name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		if !slices.Contains(baseOptions, prefix+name) {
			return prefix + name
		}
		if option := newOptionIn(v.Field(i), prefix+name+"."); option != "" {
			return option
		}
	}
	return ""
}

// requireProtocol rejects a definition with a new option while an older node may serve its hosts.
func requireProtocol(view *state.View, spec *api.AppSpec) error {
	option := newOption(spec)
	if option == "" || view.ClusterVersion() >= clusterversion.AgentProtocol {
		return nil
	}
	return errs.From(state.ErrVersionTooOld(option, clusterversion.AgentProtocol, view.ClusterVersion())).With(errs.Detail{Field: option})
}

// guardNewOptions makes older agents reject a release with a new option, as they do any release with an error.
func guardNewOptions(release *api.HostRelease) {
	if option := newOption(&release.Spec); option != "" {
		release.Protocol = api.Protocol
		release.Error = fmt.Sprintf("the agent is too old for the option %s; upgrade it", option)
	}
}
