package config

import (
	"cmp"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/quoting"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// A reference in a double-quoted string is escaped only in a content with the flag Escapes, which it gets when it is
// written. Without the flag, an upgrade would escape a second time the values that their authors have escaped by hand.

// needsEscapes reports whether a content has a reference without |json in a double-quoted string.
func needsEscapes(typ string, b []byte) bool {
	scanner := quoting.NewScanner(typ, b)
	for ref, ok := api.NextReference(b, 0); ok; ref, ok = api.NextReference(b, ref.End) {
		if !ref.JSON && !ref.Escaped && scanner.At(ref.Start).Style == quoting.DoubleQuoted {
			return true
		}
	}
	return false
}

// escapesOf returns the flag for a new content of an item. A content that the item has already keeps its flag, so that
// sending it again changes nothing. row may be nil.
func escapesOf(v *state.View, row *table.Row, c *api.Content, b []byte) bool {
	if !c.Refs || v.ClusterVersion() < clusterversion.EscapedReferences {
		return false
	}

	if row != nil {
		for existing := range row.CurrentContents {
			if existing.Hash == c.Hash {
				return existing.Escapes
			}
		}
	}
	return needsEscapes(c.Type, b)
}

// cutValue is the value of a reference in unquoted YAML, of which a parser would drop a part.
type cutValue struct {
	reference string
	hash      string // of the value
}

// noteCut records whether YAML cuts the value that the expansion has written for a reference, from the offset start.
func (x *expansion) noteCut(b []byte, ref *api.Reference, scalar quoting.Scalar, start int) {
	value := x.out.Bytes()[start:]
	if ref.Escaped || !scalar.Cuts(b, ref.Start, ref.End, value) {
		return
	}

	// The comments of an item that is YAML itself are meant as such.
	area := cmp.Or(ref.Area, x.area)
	if target, _ := x.res.selectNearest(area, ref.Group, ref.Key); target.content.Type != api.YAML && len(x.res.cuts) < maxProblems {
		x.res.cuts = append(x.res.cuts, cutValue{reference: ref.Text(), hash: hashOf("", value)})
	}
}

// checkCuts rejects a change after which YAML cuts a value that it did not cut before.
func (c *comparison) checkCuts(before, after *verdict, r reader) error {
	i := slices.IndexFunc(after.cuts, func(cut cutValue) bool { return !slices.Contains(before.cuts, cut) })
	if i < 0 {
		return nil
	}

	what, where := "a reference", unreadableDependant
	detail := errs.Detail{Field: dependantField}
	if c.mayName(after, r) || c.isAsWritten(after, r) {
		what = after.cuts[i].reference
		where = after.address.Path() + " " + c.whereOf(after, r)
		detail.Value = after.address.Path()
	}
	problem := fmt.Sprintf(`after this change, YAML cuts the value of %s in %s, as it does at " #" or after a leading & or !`, what, where)
	if c.forced || c.onlyLists {
		c.warnOf(after.address, cutWarning, problem)
		return nil
	}

	detail.Help = c.withForceAdvice("put the string with the reference in double quotes, or choose another value", false /* isRemoval */)
	return errs.New(errs.InvalidArgument, "%s; %s", problem, detail.Help).With(detail)
}
