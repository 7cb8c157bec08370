package table

import (
	"strconv"
	"strings"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// Levels returns an area and those above it, or nil if it does not exist.
type Levels func(area string) []string

// nestedAreas is the part of the tree of areas that shares need. It is apart from Areas, which is released.
type nestedAreas interface {
	Levels(r state.Reader, area string) []string
}

// levelsIn returns the Levels of a state. If areas cannot tell their ancestors, each is a top area.
func levelsIn(r state.Reader, areas Areas) Levels {
	if nested, ok := areas.(nestedAreas); ok {
		return func(area string) []string { return nested.Levels(r, area) }
	}
	return func(area string) []string { return []string{area} }
}

// missingAreas holds the packages of all areas that do not exist, so that inventing names gains nothing.
const missingAreas = "(not created)"

// Tally counts what each top area has of a shared limit.
type Tally struct {
	limit    share.Limit
	used     int64
	holdings map[string]int64

	levels   Levels
	topAreas map[string]string // caches holderOf
}

func newTally(limit int64, levels Levels) *Tally {
	return &Tally{
		limit: share.Limit{Max: limit, Holders: share.Area}, holdings: map[string]int64{},
		levels: levels, topAreas: map[string]string{},
	}
}

func (t *Tally) holderOf(area string) string {
	holder, ok := t.topAreas[area]
	if ok {
		return holder
	}

	holder = missingAreas
	if levels := t.levels(area); levels != nil {
		holder = share.TopArea(area, levels)
	}
	t.topAreas[area] = holder
	return holder
}

// count adds one item of an area.
func (t *Tally) count(area string) {
	t.used++
	t.holdings[t.holderOf(area)]++
}

// allows reports whether an area may add an amount.
func (t *Tally) allows(r state.Reader, area string, amount int64) bool {
	if r.ClusterVersion() < clusterversion.LimitShares {
		return t.used+amount <= t.limit.Max
	}
	return share.Allows(t.limit.Max, t.used, t.holdings[t.holderOf(area)], amount)
}

// Usage returns the total, and the largest holders.
func (t *Tally) Usage() share.Usage {
	usage := share.Measure(t.limit, t.holdings)
	usage.Used = t.used
	return usage
}

// areaOfApp returns the area of AREA/NAME.
func areaOfApp(app string) string {
	area, _, _ := strings.Cut(app, "/")
	return area
}

// TallyApps counts the apps.
func TallyApps(r state.Reader, levels Levels) *Tally {
	apps := newTally(api.MaxApps, levels)
	r.Scan(Apps, nil, nil, func(key, _ []byte) bool {
		apps.count(areaOfApp(string(key)))
		return true
	})
	return apps
}

// TallyHosts counts the hosts.
func TallyHosts(r state.Reader, levels Levels) (*Tally, error) {
	hosts := newTally(api.MaxHosts, levels)
	err := ScanHosts(r, "", func(h *Host) bool {
		hosts.count(h.Area)
		return true
	})
	return hosts, err
}

// checkHostLimit rejects one more host in an area.
func checkHostLimit(tx *state.Tx, area string, areas Areas) error {
	if tx.Index(indexHosts).(*hostIndex).names.Len() < api.MaxHosts {
		return nil
	}

	hosts, err := TallyHosts(tx, levelsIn(tx, areas))
	if err != nil || hosts.allows(tx, area, 1) {
		return err
	}
	return errs.New(errs.QuotaExceeded, "too many hosts: %s, which is the maximum; remove some, or attach a child cluster", hosts.Usage())
}

// TallyInvites counts the enrolment tokens that are valid at a time, and returns the IDs of the others.
func TallyInvites(r state.Reader, levels Levels, now int64) (valid *Tally, invalid []string, err error) {
	valid = newTally(api.MaxInvites, levels)
	err = ScanInvites(r, func(i *Invite) {
		if i.IsValid(now) {
			valid.count(i.Area)
		} else {
			invalid = append(invalid, i.ID)
		}
	})
	return valid, invalid, err
}

// TallyPackages counts the rows of packages, and the bytes of their files. A file counts once in the total, and
// once for each top area that has it.
func TallyPackages(r state.Reader, levels Levels, maxTotalBytes int64) (rows, bytes *Tally, err error) {
	rows = newTally(MaxPackages, levels)
	bytes = newTally(maxTotalBytes, levels)
	bytes.limit.InBytes = true

	lastHash := ""
	lastHashOf := map[string]string{} // by holder
	err = ScanPackages(r, "", func(p *Package) bool {
		area := areaOfApp(p.App)
		rows.count(area)
		if p.Hash != lastHash {
			bytes.used += p.Size
			lastHash = p.Hash
		}
		if holder := bytes.holderOf(area); p.Hash != lastHashOf[holder] {
			bytes.holdings[holder] += p.Size
			lastHashOf[holder] = p.Hash
		}
		return true
	})
	return rows, bytes, err
}

// A command can span areas, so the results of commands are counted by the user who has dispatched it.
const (
	// maxLoad is the Load above which commands are rejected. Retention keeps finished ones within half of it.
	maxLoad = 2 * api.MaxResults
	// maxProtectedLoad is the weight that retention spares for all small users together.
	maxProtectedLoad = api.MaxResults / 8

	userLoadPrefix = "user/"
	// unknownUser has the commands that were dispatched before clusterversion.LimitShares.
	unknownUser = "(not recorded)"
)

var loadKey = []byte("load")

// Load returns the weight of all stored commands.
func Load(r state.Reader) int { return readLoad(r, loadKey) }

func userLoadKey(user string) []byte { return []byte(userLoadPrefix + user) }

func readLoad(r state.Reader, key []byte) int {
	stored, _ := r.Get(CommandLoad, key)
	n, _ := strconv.Atoi(string(stored))
	return n
}

// addLoad changes the total weight, and that of a user unless it is "".
func addLoad(tx *state.Tx, user string, n int) {
	tx.Put(CommandLoad, loadKey, []byte(strconv.Itoa(Load(tx)+n)))
	if user == "" {
		return
	}

	key := userLoadKey(user)
	if load := readLoad(tx, key) + n; load > 0 {
		tx.Put(CommandLoad, key, []byte(strconv.Itoa(load)))
	} else {
		tx.Delete(CommandLoad, key)
	}
}

// scanUserLoads calls fn with the weight of each user's commands.
func scanUserLoads(r state.Reader, fn func(user string, load int64)) {
	r.Scan(CommandLoad, userLoadKey(""), nil, func(key, value []byte) bool {
		load, _ := strconv.ParseInt(string(value), 10, 64)
		fn(strings.TrimPrefix(string(key), userLoadPrefix), load)
		return true
	})
}

// ResultUsage returns the weight of the stored commands, and the users who have most of it.
func ResultUsage(r state.Reader) share.Usage {
	holdings := map[string]int64{unknownUser: int64(Load(r))}
	scanUserLoads(r, func(user string, load int64) {
		holdings[user] += load
		holdings[unknownUser] -= load
	})
	return share.Measure(share.Limit{Max: maxLoad, Holders: share.User}, holdings)
}

// checkLoad rejects a command of a weight while too many results are stored, unless its user is known and has few.
func checkLoad(r state.Reader, user string, weight int) error {
	load := Load(r)
	if load <= maxLoad {
		return nil
	}
	if user != "" && share.Allows(maxLoad, int64(load), int64(readLoad(r, userLoadKey(user))), int64(weight)) {
		return nil
	}
	return errs.New(errs.QuotaExceeded,
		"too many results of unfinished commands: %s, which is the maximum; wait for them or cancel some", ResultUsage(r))
}

// NextToEvict returns the finished command that makes room for newer results, or nil. It is the oldest, but those of
// small users are spared as long as they are few together.
func NextToEvict(r state.Reader) (*Command, error) {
	isSmall := map[string]bool{}
	var smallLoad int64
	scanUserLoads(r, func(user string, load int64) {
		if share.IsSmall(api.MaxResults, load) {
			isSmall[user] = true
			smallLoad += load
		}
	})

	if smallLoad > maxProtectedLoad {
		return OldestFinished(r)
	}
	return oldestFinishedExcept(r, isSmall)
}
