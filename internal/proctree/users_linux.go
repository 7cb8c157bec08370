package proctree

import (
	"slices"
	"strconv"
	"strings"
)

// Users returns the IDs of the users that the processes run as. A process can have several, between which
// it may switch.
func (t *Tree) Users() (uids []int) {
	for _, p := range t.rescan() {
		status, _ := readProc(p.pid, "status")
		if !p.isRunning() { // the status may be that of the PID's next holder
			continue
		}

		_, line, _ := strings.Cut(status, "\nUid:")
		line, _, _ = strings.Cut(line, "\n")
		for field := range strings.FieldsSeq(line) {
			if uid, err := strconv.Atoi(field); err == nil && !slices.Contains(uids, uid) {
				uids = append(uids, uid)
			}
		}
	}
	return uids
}
