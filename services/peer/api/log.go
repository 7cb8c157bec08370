package api

import (
	"context"
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// Operations on a node's in-memory log.
var (
	GetLog = operation.Call[LogRequest, Log]{
		Name: "system.log", Method: wire.MethodLog, Route: "GET /v1/system/log", InMaintenance: true,
		Summary: "Get a node's recent log lines", Text: "A node keeps half a megabyte of log lines in memory.",
		Needs: operation.OnSystem[LogRequest](auth.Read, "log"),
	}
	FollowLog = operation.Stream[LogRequest, LogLine]{
		Name: "system.log_follow", Method: wire.MethodLogFollow, Route: "GET /v1/system/log", InMaintenance: true,
		Summary: "Follow a node's log",
		Text:    "The event stream starts with the last limit lines, or after line number after, and continues with each new line.",
		Needs:   operation.OnSystem[LogRequest](auth.Read, "log"), HasBacklog: hasLogLines,
	}
)

func hasLogLines(ctx context.Context, nodes operation.Nodes, req *LogRequest) (bool, error) {
	log, err := operation.CallNode(ctx, nodes, req.Node, &GetLog, req)
	return err == nil && len(log.Lines) > 0, err
}

// LogRequest selects lines of a node's log.
type LogRequest struct {
	operation.OnNode
	Level string `json:"level,omitempty" enum:"debug,info,warn,error" doc:"Minimum log level."`
	Query string `json:"q,omitempty" maxBytes:"1024" doc:"Words that a line must contain, ignoring case. A leading minus excludes lines that contain the word."`
	After uint64 `json:"after,omitempty" resume:"true" doc:"Return only lines after this line number."`
	Limit int    `json:"limit,omitempty" minimum:"0" maximum:"5000" doc:"Maximum number of lines. Default: 200. Without after, the newest lines are returned."`
}

// LogLine is one line of a log.
type LogLine struct {
	Number     uint64         `json:"number" doc:"Line number. Numbers increase, also across restarts."`
	Time       time.Time      `json:"time" doc:"When the line was logged."`
	Level      string         `json:"level" doc:"Log level: debug, info, warn or error."`
	Text       string         `json:"text" doc:"Log message."`
	Attributes []LogAttribute `json:"attributes,omitempty" doc:"Attributes of the line as names and values, in order."`
}

// Event returns the line number as the event ID, from which a browser resumes an interrupted stream.
func (l *LogLine) Event() (number uint64, kind string) { return l.Number, "" }

// LogAttribute is one name and value of a line.
type LogAttribute struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Log is the response of [GetLog].
type Log struct {
	Lines []LogLine `json:"lines" doc:"Log lines, oldest first."`
	Last  uint64    `json:"last" doc:"Number of the last line scanned; pass it as after in the next request."`
}
