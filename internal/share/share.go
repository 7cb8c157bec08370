// Package share keeps one holder from using up a limit that teams share. A holder is whatever the limit is
// counted by: a user, an area, a virtual host or a key prefix.
//
// There is one rule. At a limit, a holder with less than a sixteenth of it is still served, up to an eighth
// beyond it. A request that adds nothing is always served.
//
// Counter applies the rule to live things, such as waiting requests, and Census to stored things. Appliers call
// Allows themselves. test/archtest lists all limits, and fails for one with neither a share nor a reason.
package share

const (
	// smallDivisor gives the part of a limit below which a holder is small.
	smallDivisor = 16
	// extraDivisor gives the part of a limit that small holders may use beyond it.
	extraDivisor = 8
)

// Allows reports whether a holder may add an amount. All holders together have used, and this one has held.
// Appliers call it, so its results must not change without a new cluster version.
func Allows(limit, used, held, amount int64) bool {
	if Fits(limit, used, amount) {
		return true
	}
	return IsSmall(limit, held) && amount <= Ceiling(limit)-used
}

// Fits reports whether an amount is allowed whoever asks, so that the holders need not be counted.
func Fits(limit, used, amount int64) bool { return amount <= 0 || amount <= limit-used }

// IsSmall reports whether held is less than a sixteenth of the limit.
func IsSmall(limit, held int64) bool { return limit > 0 && held <= (limit-1)/smallDivisor }

// Ceiling returns what all holders together can reach. Even a tiny limit has room for one small holder.
func Ceiling(limit int64) int64 {
	if limit <= 0 {
		return 0
	}

	ceiling := limit + max(limit/extraDivisor, 1)
	if overflowed := ceiling < limit; overflowed {
		return limit
	}
	return ceiling
}

// TopArea returns the holder of what is in an area: its ancestor directly below the root, so that a team gains
// nothing by creating areas. levels lists the area and its ancestors, nearest first. The root is its own
// holder, and so is an area without levels.
func TopArea(area string, levels []string) string {
	if len(levels) < 2 {
		return area
	}
	return levels[len(levels)-2]
}
