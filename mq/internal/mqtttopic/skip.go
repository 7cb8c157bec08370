package mqtttopic

import "strings"

// Skip returns where a search of sorted names continues after one that the filter does not match. The result is
// greater than that name, and the filter matches no name between the two.
func Skip(filter, name string) string {
	if isHidden(name) && (filter[0] == '+' || filter[0] == '#') {
		return "%" // the character after the dollar sign
	}

	rest := name
	for want := range strings.SplitSeq(filter, "/") {
		level, below, isParent := strings.Cut(rest, "/")
		if want != "+" && want != level {
			return skipToLevel(name[:len(name)-len(rest)], rest, want)
		}
		if !isParent {
			return name + "\x00" // it has too few levels
		}
		rest = below
	}
	return endOfBranch(name[:len(name)-len(rest)]) // it has too many levels
}

// skipToLevel returns the first name after branch+rest whose next level below branch can be want.
func skipToLevel(branch, rest, want string) string {
	switch {
	case rest < want:
		return branch + want
	case rest < want+"/": // "door-2" sorts between "door" and "door/state"
		return branch + want + "/"
	}
	return endOfBranch(branch)
}

// endOfBranch returns the first name after those that start with branch, which is empty or ends in a slash.
func endOfBranch(branch string) string {
	if branch == "" {
		return "\xff"
	}
	return branch[:len(branch)-1] + "0" // the character after the slash
}
