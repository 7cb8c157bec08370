package main

import "slices"

// Groups of packages. A directory that ends in "/..." includes those below it.
var (
	everything = []string{"./..."}

	// staticPackages check rules about the source.
	staticPackages = []string{"./test/archtest", "./test/release", "./test/suite"}

	// externalPackages drive the built binary, a browser or other programs in all their tests.
	externalPackages = []string{
		"./portal", "./test/amqp", "./test/arm64", "./test/binary", "./test/hosts", "./test/install", "./test/migrate", "./test/mqtt",
		"./test/oidc", "./test/pipelines", "./test/postfix", "./test/recovery", "./test/sdk", "./test/traces",
	}

	// manualPackage has quick checks of the text, and slow tests that run its examples.
	manualPackage = []string{"./test/manual"}

	binaryPackage = []string{"./test/binary"}

	// corePackages are the concurrent code on which every service depends.
	corePackages = []string{
		"./services/state", "./services/replica/raftnode", "./services/replica/local", "./services/peer", "./services/wire",
		"./services/watch", "./services/lease", "./services/lifecycle", "./services/doors", "./services/operation",
	}

	serverPackages    = []string{"./server/...", "./cmd/...", "./client/...", "./test/client", "./test/coordination", "./test/etcd"}
	messagingPackages = []string{"./mq/...", "./test/workloads", "./test/simulation"}

	// sequentialPackages are appliers and parsers. They start no goroutines, and the tests of their services
	// also run them with the race detector.
	sequentialPackages = []string{
		".../internal/table/...", "./scheduling/cronjob", "./scheduling/crontab", "./scheduling/jobfile",
		"./warehouse/config/format", "./deploy/module",
	}

	// longestPackages start first, so that the others fill the gaps.
	longestPackages = []string{
		"./mq/broker", "./test/etcd", "./server", "./warehouse", "./test/workloads", "./test/coordination", "./test/simulation",
	}
)

// Groups of top-level tests. Each entry is a regular expression for a whole name.
var (
	// longTests are long fault runs and further seeds.
	longTests = []string{
		"Test(AMQP|MQTT)Survives50KillsAndPartitions", "TestEverythingOverFaults",
		"Test.*WithMoreSeeds", "TestReplayOfStreamsThatDeleteOnAck",
	}

	// soakTests skip themselves unless NEKOQ_SOAK is set.
	soakTests       = slices.Concat(randomSeedTests, manyFaultsTests)
	randomSeedTests = []string{"TestSimulationSoak", "TestModelSoak", "TestSoakOfDifferentialSeeds"}
	manyFaultsTests = []string{"TestSoakStreamLedger", "TestSoakOfAHundredKillsAndFreezes", "TestSoakMixedLoad"}

	// smokeTests are one kill, one partition and one restore with real processes.
	smokeTests = []string{"TestSoakLeaderKilledUnderLoad", "TestSoakNetworkPartition", "TestRestoreHasTheAcknowledgedWritesOfACluster"}

	// faultTests kill, freeze and starve real processes.
	faultTests = []string{"TestSoak.*", "Test.*(Kill|Disk).*", "TestStreamLedger"}

	// upgradeTests open the data of the last release, and upgrade its cluster node by node.
	upgradeTests = []string{
		"TestLocalSwitchOfTheRelease", "TestClusterOfTheRelease", "TestContinuousBackupOfTheRelease",
		"TestListedBreaksOfTheRelease", "TestExportOfTheReleaseAppliesAfterTheUpgrade",
	}

	// releaseTests need the binary of any release.
	releaseTests      = slices.Concat(lastReleaseTests, olderReleaseTests)
	lastReleaseTests  = []string{"Test.*TheRelease.*"}
	olderReleaseTests = []string{"Test.*(Version[0-9]+|Format3).*"}

	// alertmanagerTests follow the manual with Prometheus and Alertmanager.
	alertmanagerTests = []string{"TestAlertmanager.*"}

	// withoutRaceDetector lists the tests that only run without it.
	withoutRaceDetector = slices.Concat(longTests, soakTests, []string{
		"TestApplyOmitsDiffs.*",                // uses one goroutine, and would take minutes
		"TestSteadyNATSStreamCosts.*",          // each publish must arrive within the 20 ms for which an acknowledgement is held
		"TestTheLastMessageOutlivesTheFiles.*", // its sync interval is so short that nats-server's timer races with the opening of the store
	})
)

// inapplicableSubtests are the only ones that may skip themselves. Each of their tests has other subtests that run.
var inapplicableSubtests = []string{
	// MySQL has no such triggers, policies or partitions, and a pooled session cannot change its role.
	"TestSkippedChangesAreBadUnlessAccepted/(?i:mariadb|mysql).*",
	"TestPartitionsMayComeAndGoButNotBeReplaced/(?i:mariadb|mysql).*",
	"TestRulesAndPoliciesSkipNoDeleteInSilence/(?i:mariadb|mysql|pgbouncer).*",
}

// suites has what `make test-NAME` runs. docs/contribute/testing.md describes them.
var suites = map[string]suite{
	// .ci/run has these.
	"unit": {
		kind:           quick,
		packages:       everything,
		exceptPackages: slices.Concat(staticPackages, externalPackages),
		exceptTests:    slices.Concat(longTests, soakTests),
	},
	"slow": {
		kind:           skippedByQuick,
		packages:       everything,
		exceptPackages: slices.Concat(staticPackages, externalPackages, manualPackage),
		exceptTests:    slices.Concat(longTests, soakTests),
	},
	"static":    {kind: inProcess, packages: staticPackages},
	"smoke":     {kind: external, packages: binaryPackage, tests: smokeTests},
	"upgrade":   {kind: external, packages: binaryPackage, tests: upgradeTests},
	"race-core": {kind: race, packages: corePackages, exceptTests: withoutRaceDetector},

	// make release-check has the rest.
	"race-server": {
		kind:           race,
		packages:       serverPackages,
		exceptPackages: sequentialPackages,
		exceptTests:    withoutRaceDetector,
	},
	"race-messaging": {
		kind:           race,
		packages:       messagingPackages,
		exceptPackages: sequentialPackages,
		exceptTests:    withoutRaceDetector,
	},
	"race-rest": {
		kind:     race,
		packages: everything,
		exceptPackages: slices.Concat(
			corePackages, serverPackages, messagingPackages,
			sequentialPackages, staticPackages, externalPackages, manualPackage,
		),
		exceptTests: withoutRaceDetector,
	},
	"long":  {kind: inProcess, packages: everything, tests: longTests},
	"seeds": {kind: external, packages: everything, tests: randomSeedTests, env: []string{"NEKOQ_SOAK=5s"}},
	"soak":  {kind: external, packages: everything, tests: manyFaultsTests, env: []string{"NEKOQ_SOAK=5s"}},

	"binary": {kind: external, packages: binaryPackage, exceptTests: slices.Concat(smokeTests, faultTests, releaseTests)},
	"faults": {kind: external, packages: binaryPackage, tests: faultTests, exceptTests: slices.Concat(smokeTests, soakTests, releaseTests)},

	"releases":       {kind: external, packages: binaryPackage, tests: lastReleaseTests},
	"older-releases": {kind: external, packages: binaryPackage, tests: olderReleaseTests},

	"services":     {kind: external, packages: []string{"./test/hosts", "./test/recovery", "./test/traces"}},
	"differential": {kind: external, packages: []string{"./test/amqp", "./test/mqtt", "./test/pipelines"}, exceptTests: soakTests},
	"migrate":      {kind: external, packages: []string{"./test/migrate"}},
	"sdk":          {kind: external, packages: []string{"./test/sdk"}},
	"manual":       {kind: external, packages: manualPackage, exceptTests: alertmanagerTests},
	"alertmanager": {kind: external, packages: manualPackage, tests: alertmanagerTests},
	"postfix":      {kind: external, packages: []string{"./test/postfix"}},
	"arm64":        {kind: external, packages: []string{"./test/arm64"}},
	"install":      {kind: external, packages: []string{"./test/install"}},
	"oidc":         {kind: external, packages: []string{"./test/oidc"}, module: "./test/oidc"},

	// With the same tag, these two and make lint share their compiled code.
	"browser":  {kind: external, packages: []string{"./portal"}, tags: []string{"pictures"}, exceptTests: []string{"TestPictures"}},
	"pictures": {kind: external, packages: []string{"./portal"}, tags: []string{"pictures"}, tests: []string{"TestPictures"}},
}
