package share

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"nekoq/internal/bytesize"
)

// Kind says what the holders of a limit are.
type Kind string

// The kinds of holders.
const (
	User        Kind = "user"
	Area        Kind = "area"
	VirtualHost Kind = "virtual host"
	Prefix      Kind = "prefix"
	Queue       Kind = "queue"
)

const (
	// namedHolders is the number of holders that a Usage keeps.
	namedHolders = 3
	// warnPercent is the part of a limit from which the operator is warned.
	warnPercent = 80
)

// Limit describes a shared limit.
type Limit struct {
	Max     int64
	Holders Kind
	InBytes bool // amounts are sizes, not counts
}

// Holder is a name with the amount that it holds.
type Holder struct {
	Name   string
	Amount int64
}

// Usage says how much of a limit is in use, and by whom.
type Usage struct {
	Limit   Limit
	Used    int64
	Largest []Holder // at most three, the largest first
}

// Measure returns the usage of a limit, given what each holder has. Equal holders are in name order.
func Measure(limit Limit, holdings map[string]int64) Usage {
	usage := Usage{Limit: limit}
	for name, amount := range holdings {
		if amount <= 0 {
			continue
		}
		usage.Used += amount

		holder := Holder{Name: name, Amount: amount}
		rank, _ := slices.BinarySearchFunc(usage.Largest, holder, largestFirst)
		if rank < namedHolders {
			usage.Largest = slices.Insert(usage.Largest, rank, holder)
			usage.Largest = usage.Largest[:min(len(usage.Largest), namedHolders)]
		}
	}
	return usage
}

func largestFirst(a, b Holder) int {
	return cmp.Or(cmp.Compare(b.Amount, a.Amount), cmp.Compare(a.Name, b.Name))
}

// NearlyReached reports whether so much of a limit is in use that the operator should know.
func NearlyReached(limit, used int64) bool {
	return limit > 0 && float64(used)*100 >= float64(limit)*warnPercent
}

// String names the largest holder, for an error: "area shop has 1,990,000 of 2,000,000".
func (u Usage) String() string {
	if len(u.Largest) == 0 {
		return "the limit is " + u.Limit.Format(u.Limit.Max)
	}
	return u.describe(u.Largest[0]) + " of " + u.Limit.Format(u.Limit.Max)
}

// ListLargest names the largest holders, for a warning: "area shop has 1,990,000, area pay has 12".
func (u Usage) ListLargest() string {
	var parts []string
	for _, holder := range u.Largest {
		parts = append(parts, u.describe(holder))
	}
	return strings.Join(parts, ", ")
}

func (u Usage) describe(holder Holder) string {
	name := holder.Name
	if u.Limit.Holders == Prefix || name == "" {
		name = strconv.Quote(name)
	}
	return string(u.Limit.Holders) + " " + name + " has " + u.Limit.Format(holder.Amount)
}

// Format writes an amount of the limit for people to read.
func (l Limit) Format(amount int64) string {
	if l.InBytes {
		return bytesize.Format(amount)
	}

	text := strconv.FormatInt(amount, 10)
	for at := len(text) - 3; at > 0 && text[at-1] != '-'; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
