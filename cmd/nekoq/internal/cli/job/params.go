package job

import (
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
)

var paramSeparators = strings.NewReplacer("-", "_", ".", "_")

// paramsEnviron returns a run's parameters as environment variables. Names such as dry-run and DRY_RUN share a
// variable. If their values differ it fails, because the command would silently get only one of them.
func paramsEnviron(params map[string]string) ([]string, error) {
	var environ []string
	paramOf := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		variable := "NEKOQ_PARAM_" + strings.ToUpper(paramSeparators.Replace(name))
		if other, isTaken := paramOf[variable]; isTaken && params[other] != params[name] {
			return nil, errs.New(errs.InvalidArgument,
				"the parameters %q and %q have different values, but both become %s; use one spelling, or rename one", other, name, variable)
		}

		paramOf[variable] = name
		environ = append(environ, variable+"="+params[name])
	}
	return environ, nil
}
