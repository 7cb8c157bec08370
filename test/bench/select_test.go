package main

import (
	"flag"
	"os"
	"strings"
	"testing"
)

func TestFlagsAreHonouredOrRejected(t *testing.T) {
	args, flags := os.Args, flag.CommandLine
	t.Cleanup(func() { os.Args, flag.CommandLine = args, flags })

	for line, want := range map[string]string{
		"": "",
		"-only nekoq -parts " + strings.Join(baseServerParts, ","): "", // as -base runs each side
		"-base HEAD -parts pipeline-file -rows 1000":               "",
		"-base HEAD -rounds 1":                                     "",
		"-parts clients -chart chart.svg":                          "",

		"-parts delivery -chart chart.svg":                                "",
		"-parts clients,delivery -match flood -chart chart.svg":           "",
		"-parts delivery -match amqp.flood -only nekoq -server-profile p": "",
		"-parts delivery -match nothing":                                  "amqp flood, 9 clients, 3 nodes",
		"-parts delivery -match native -only rabbitmq":                    "no row",
		"-parts delivery -match native -chart chart.svg":                  "no row with a peer",

		"-parts capacity -match keys -capacity-scale 0.1 -server-profile p": "",

		"-parts capacity -match nothing": "the kinds are [keys watchers",
		"-capacity-scale NaN":            "-capacity-scale must be",
		"-parts kv -capacity-scale 2":    "needs the part capacity",

		"-parts idle -match watchers -capacity-scale 0.1 -idle-interval 20s": "",

		"-parts idle -match nothing":   "no row of the part idle",
		"-idle-interval 15s":           "-idle-interval must be",
		"-parts kv -idle-interval 20s": "needs the part idle",

		"-parts mqtt -devices 100 -subscribers 10": "",
		"-parts mqtt -only nats -match devices":    "no row of the part mqtt",
		"-devices 0":                               "-devices 1 to",

		"-parts kv,nope":                      `unknown part "nope"`,
		"-parts kv mq":                        `unexpected argument "mq"`,
		"-keys 0":                             "-keys must be",
		"-nodes 6":                            `-nodes "6"`,
		"-parts kv -only jetstream":           "no such side",
		"-parts sidecar -only nekoq":          "always runs all its sides",
		"-base HEAD -set a=b":                 "-set does not work with -base",
		"-base HEAD -chart chart.svg":         "-chart does not work with -base",
		"-base HEAD -parts dns":               "dns does not work with -base",
		"-chart chart.svg -only nekoq":        "-chart needs both sides",
		"-chart chart.svg -parts kv":          "needs the part clients",
		"-parts zones -match nothing":         "no row of the part zones",
		"-parts isolation -match nothing":     "no row of the part isolation",
		"-parts secure -match nothing":        "no row",
		"-parts kv -server-profile profiles":  "-server-profile needs the part",
		"-chart chart.svg -match nothing":     "no row",
		"-chart missing/chart.svg":            "create the directory missing",
		"-server-profile profiles -only etcd": "needs the side nekoq",
	} {
		os.Args = strings.Fields("bench " + line)
		flag.CommandLine = flag.NewFlagSet("bench", flag.ContinueOnError)

		_, err := parseFlags()
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("bench %s: got error %v, want %q", line, err, want)
		}
	}
}
