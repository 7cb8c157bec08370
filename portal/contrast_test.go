package portal_test

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every pair of foreground and background colours meets WCAG AA: a contrast of 4.5 for text, and 3 for
// the border of a control.
func TestContrast(t *testing.T) {
	css, err := os.ReadFile("ui/theme.css")
	require.NoError(t, err)
	colours := map[string][2]float64{} // name: luminance in light and dark
	for _, m := range regexp.MustCompile(`--([a-z-]+): light-dark\(#(\w{6}), #(\w{6})\)`).FindAllStringSubmatch(string(css), -1) {
		colours[m[1]] = [2]float64{luminance(m[2]), luminance(m[3])}
	}
	grounds := []string{"paper", "sunk", "raised", "wash"}
	pairs := map[string][]string{
		"ink": append(grounds, "good-wash", "bad-wash", "warn-wash"), "soft": append(grounds, "good-wash", "bad-wash"),
		"accent": grounds, "good": {"paper", "raised", "good-wash"}, "warn": {"paper", "raised", "warn-wash"}, "bad": {"paper", "raised", "bad-wash"}, "on-accent": {"accent"},
	}
	check := func(front, back string, want float64) {
		for i, scheme := range []string{"light", "dark"} {
			a, b := colours[front][i]+.05, colours[back][i]+.05
			if ratio := max(a, b) / min(a, b); ratio < want {
				t.Errorf("%s on %s is %.2f in the %s scheme, want %.1f", front, back, ratio, scheme, want)
			}
		}
	}
	for front, backs := range pairs {
		for _, back := range backs {
			check(front, back, 4.5)
		}
	}
	for _, back := range []string{"paper", "raised"} {
		check("edge", back, 3)
	}
}

// luminance is the relative luminance of WCAG 2.2 of a colour written as rrggbb.
func luminance(hex string) (sum float64) {
	var rgb [3]int
	fmt.Sscanf(hex, "%02x%02x%02x", &rgb[0], &rgb[1], &rgb[2])
	for i, part := range []float64{.2126, .7152, .0722} {
		if c := float64(rgb[i]) / 255; c <= .04045 {
			sum += part * c / 12.92
		} else {
			sum += part * math.Pow((c+.055)/1.055, 2.4)
		}
	}
	return sum
}
