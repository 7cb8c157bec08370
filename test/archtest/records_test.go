package archtest

import (
	"go/ast"
	"go/types"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
)

// taggedField is a call of record.Tagged.
type taggedField struct {
	owner  string // the package and the function
	number string

	// isInTail reports whether every call of the function reaches the field, and only tagged fields follow it.
	isInTail bool
}

// A nested struct would decode its parent's field if both had the same number, and a field under a condition
// would be lost whenever the condition forgets it.
func TestTaggedFieldsHaveTheirOwnNumbersAndNoConditions(t *testing.T) {
	var fields []taggedField
	for _, file := range parseAll(t) {
		for _, decl := range file.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok && function.Body != nil && !file.isTest {
				fields = append(fields, taggedFields(file.pkg+"."+function.Name.Name, function.Body)...)
			}
		}
	}

	highest := 0
	for _, field := range fields {
		number, err := strconv.Atoi(field.number)
		assert.NoError(t, err, "%s: write the number of a tagged field as a decimal literal", field.owner)
		highest = max(highest, number)
	}

	owners := map[string]string{}
	for _, field := range fields {
		if other, isTaken := owners[field.number]; isTaken {
			t.Errorf("%s and %s both have the tagged field %s; give the new one %d", other, field.owner, field.number, highest+1)
		}
		owners[field.number] = field.owner

		if !field.isInTail {
			t.Errorf("%s: move the tagged field %s to the end of the function, outside any condition and after no return", field.owner, field.number)
		}
	}
}

func taggedFields(owner string, body *ast.BlockStmt) []taggedField {
	tail := body.End()
	for i := len(body.List) - 1; i >= 0; i-- {
		statement, ok := body.List[i].(*ast.ExprStmt)
		if !ok || !isTagged(statement.X) {
			break
		}
		tail = statement.Pos()
	}

	var fields []taggedField
	mayHaveReturned := false
	for node := range ast.Preorder(body) {
		if _, ok := node.(*ast.ReturnStmt); ok {
			mayHaveReturned = true
		}
		if isTagged(node) {
			number := types.ExprString(node.(*ast.CallExpr).Args[1])
			fields = append(fields, taggedField{owner: owner, number: number, isInTail: node.Pos() >= tail && !mayHaveReturned})
		}
	}
	return fields
}

func isTagged(node ast.Node) bool {
	call, ok := node.(*ast.CallExpr)
	return ok && types.ExprString(call.Fun) == "record.Tagged"
}
