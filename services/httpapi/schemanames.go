package httpapi

import (
	"reflect"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

// schemaNames names OpenAPI schemas after their Go types. huma panics if two types have the same name, so
// the second is prefixed with its service (Info, WarehouseInfo), and also numbered if that name is taken.
type schemaNames struct {
	taken    map[string]reflect.Type
	assigned map[schemaKey]string
}

// releasedSchemas reserves released names for their services, although a newer type of that name comes first.
var releasedSchemas = map[string]string{"Credential": "Pipelines", "Session": "Access", "Stream": "Backup"}

type schemaKey struct {
	t    reflect.Type
	base string
}

func newSchemaNames() *schemaNames {
	return &schemaNames{taken: map[string]reflect.Type{}, assigned: map[schemaKey]string{}}
}

func (n *schemaNames) name(t reflect.Type, hint string) string {
	base := huma.DefaultSchemaNamer(t, hint)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return base
	}

	key := schemaKey{t, base}
	if name, ok := n.assigned[key]; ok {
		return name
	}

	name := base
	if owner, reserved := releasedSchemas[base]; n.isTaken(name, t) || (reserved && owner != serviceOf(t)) {
		name = serviceOf(t) + base
	}
	for i := 2; n.isTaken(name, t); i++ {
		name = serviceOf(t) + base + strconv.Itoa(i)
	}
	n.taken[name], n.assigned[key] = t, name
	return name
}

func (n *schemaNames) isTaken(name string, t reflect.Type) bool {
	other, ok := n.taken[name]
	return ok && other != t
}

// serviceOf returns "Warehouse" for a type in nekoq/warehouse/api and "Peer" for one in
// nekoq/services/peer. It returns "" for unnamed types and types of other modules.
func serviceOf(t reflect.Type) string {
	module := strings.TrimSuffix(reflect.TypeFor[schemaNames]().PkgPath(), "services/httpapi") // `make module` can change the module path
	path, ok := strings.CutPrefix(t.PkgPath(), module)
	if !ok {
		return ""
	}
	path = strings.TrimPrefix(path, "services/")
	first, _, _ := strings.Cut(path, "/")
	if first == "" {
		return ""
	}
	return strings.ToUpper(first[:1]) + first[1:]
}
