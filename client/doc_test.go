package client

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// go doc shows no fields of an alias, so comments list them, and the compiler does not check those.
func TestDocumentedFieldsExist(t *testing.T) {
	comments := typeComments(t)
	for name, value := range map[string]any{
		"Message": Message{}, "NewMessage": NewMessage{}, "Publication": Publication{}, "Published": Published{},
		"QueueSpec": QueueSpec{}, "Binding": Binding{}, "PeekMessages": PeekMessages{},
		"JobSpec": JobSpec{}, "JobResult": JobResult{},
		"Registration": Registration{}, "InstanceSpec": InstanceSpec{}, "Instance": Instance{},
		"KeyValue": KeyValue{}, "KeyEvent": KeyEvent{},
	} {
		_, fields, found := strings.Cut(comments[name], "The fields that matter:\n\n")
		require.True(t, found, "the comment of %s lists no fields", name)

		fields, _, _ = strings.Cut(fields, "\n\n")
		for line := range strings.Lines(fields) {
			documented := strings.Fields(line)
			field, exists := reflect.TypeOf(value).FieldByName(documented[0])
			require.True(t, exists, "%s has no field %s", name, documented[0])
			require.Equal(t, strings.ReplaceAll(field.Type.String(), "uint8", "byte"), documented[1], "%s.%s", name, field.Name)
		}
	}
}

// typeComments returns the comments of this package's types by their names.
func typeComments(t *testing.T) map[string]string {
	paths, err := filepath.Glob("*.go")
	require.NoError(t, err)

	comments := map[string]string{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		require.NoError(t, err)
		for _, declaration := range file.Decls {
			if d, ok := declaration.(*ast.GenDecl); ok && d.Tok == token.TYPE {
				comments[d.Specs[0].(*ast.TypeSpec).Name.Name] = d.Doc.Text()
			}
		}
	}
	return comments
}
