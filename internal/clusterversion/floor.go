package clusterversion

import "fmt"

// Floor is the oldest version at which a node serves: that of the last release, from which a rolling upgrade
// starts. A leader raises an older cluster to it first, so only the code that replays a log or reads a backup
// needs to know the versions up to it. After a release, raise it; test/archtest then lists the checks that can go.
const Floor = 6

// releases has the first release of each version.
var releases = map[uint32]string{1: "0.2.0", 2: "0.3.0", 3: "0.4.0", 4: "0.5.0", 5: "0.6.0", 6: "0.7.0", 7: "0.8.0"}

// ReleaseOf returns the number of the release whose newest version is the given one.
func ReleaseOf(version uint32) string { return releases[version] }

// UpgradeAdvice says how a cluster that is below the floor gets to this binary.
func UpgradeAdvice() string {
	return fmt.Sprintf("either stop all nodes and start them all with NekoQ %[1]s, "+
		"or for a rolling upgrade, run %[2]s on all nodes and `nekoq cluster finalize` first", ReleaseOf(Latest), ReleaseOf(Floor))
}
