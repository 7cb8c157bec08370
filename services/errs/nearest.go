package errs

// Nearest returns the known name closest to name, for "did you mean" suggestions. It allows two edits, or
// one if name has up to four bytes, and returns "" if no name is that close. Ties go to the earlier name.
func Nearest(name string, known []string) string {
	limit := 2
	if len(name) <= 4 {
		limit = 1
	}
	best, bestDistance := "", limit+1
	for _, k := range known {
		if d := Distance(name, k, limit); d < bestDistance {
			best, bestDistance = k, d
		}
	}
	return best
}

// Distance returns the number of insertions, deletions, substitutions and adjacent transpositions that
// turn a into b (optimal string alignment). If the distance exceeds limit, the result does too, but may
// be inexact.
func Distance(a, b string, limit int) int {
	if d := len(a) - len(b); d > limit || -d > limit {
		return limit + 1
	}

	prevPrev := make([]int, len(b)+1)
	prev := make([]int, len(b)+1)
	cur := make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}

	for i := 1; i <= len(a); i++ {
		cur[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			cur[j] = min(prev[j]+1, cur[j-1]+1, prev[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				cur[j] = min(cur[j], prevPrev[j-2]+1)
			}
		}
		prevPrev, prev, cur = prev, cur, prevPrev
	}

	return prev[len(b)]
}
