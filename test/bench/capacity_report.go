package main

import (
	"fmt"
	"strings"
	"time"
)

const capacityHeader = `
## Capacity of three nodes; one run

Memory is the largest RssAnon of a node. Idle CPU and CPU to add an item are those of all nodes together.
A restart or join lasts from the start of the process until it is ready and up to date; its own CPU time is in parentheses.

| Kind | Size | Memory | Idle CPU, of a core | Idle log entries | Restart | Join | CPU to add one |
|---|---|---|---|---|---|---|---|
`

// capacityRow holds the costs of a cluster with size items.
type capacityRow struct {
	size, added   int
	loadCPU       time.Duration // for the added items
	memory        int64
	idleCores     float64
	idleEntries   float64 // a second
	restart, join startCost
}

// startCost is what a node needs to become ready.
type startCost struct{ elapsed, cpu time.Duration }

func (c startCost) String() string {
	return fmt.Sprintf("%.1f s (%.1f)", c.elapsed.Seconds(), c.cpu.Seconds())
}

func (r capacityRow) print(kind string) {
	perItem := ""
	if r.added > 0 {
		perItem = fmt.Sprintf("%d µs", r.loadCPU.Microseconds()/int64(r.added))
	}
	fmt.Printf("| %s | %d | %d MiB | %.1f %% | %.1f/s | %s | %s | %s |\n",
		kind, r.size, r.memory>>20, 100*r.idleCores, r.idleEntries, r.restart, r.join, perItem)
}

// superlinearCosts names the costs that grew more than the size. It subtracts those of an empty cluster,
// which would hide the growth.
func superlinearCosts(empty, usual, large capacityRow) (names []string) {
	const tolerance = 1.25 // runs vary by about this factor

	for _, cost := range []struct {
		name                string
		empty, usual, large float64
		noise               float64 // by how much a small cost differs between runs
	}{
		{"memory", float64(empty.memory), float64(usual.memory), float64(large.memory), 8 << 20},
		{"idle CPU", empty.idleCores, usual.idleCores, large.idleCores, 0.01},
		{"idle log entries", empty.idleEntries, usual.idleEntries, large.idleEntries, 1},
		{"restart time", empty.restart.elapsed.Seconds(), usual.restart.elapsed.Seconds(), large.restart.elapsed.Seconds(), 0.3},
		{"join time", empty.join.elapsed.Seconds(), usual.join.elapsed.Seconds(), large.join.elapsed.Seconds(), 0.5},
		{"CPU to load", 0, usual.loadCPU.Seconds(), (usual.loadCPU + large.loadCPU).Seconds(), 0.1},
	} {
		if cost.large-cost.empty > tolerance*growthFactor*(max(cost.usual-cost.empty, 0)+cost.noise) {
			names = append(names, cost.name)
		}
	}
	return names
}

func printGrowth(findings []string) {
	if len(findings) == 0 {
		fmt.Println("\nNo measured cost grew more than the size.")
		return
	}
	fmt.Printf("\n**Grew more than the size:** %s.\n", strings.Join(findings, "; "))
}
