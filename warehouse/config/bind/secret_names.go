package bind

import (
	"reflect"
	"slices"

	"nekoq/services/outgoing"
	"nekoq/warehouse/config/format"
)

// declareReferences tells the cluster which values of the decoded struct dst have come from references, because
// it would show them to every reader unless their names look secret.
//
// The tag "secretNames" of a map names the field of type *[]string that lists its secret keys.
func declareReferences(dst reflect.Value, n *format.Node) {
	for _, f := range n.Fields {
		field, _ := findField(dst.Type(), f.Name)
		listName := field.Tag.Get("secretNames")
		if listName == "" {
			continue
		}

		list := dst.FieldByName(listName).Addr().Interface().(**[]string)
		for _, entry := range f.Value.Fields {
			names := outgoing.NamesIn(*list)
			hasReference := IsReference(entry.Value) || slices.ContainsFunc(entry.Value.Items, IsReference)
			if hasReference && !names.Covers(entry.Name) {
				*list = append(names, entry.Name).Field()
			}
		}
	}
}
