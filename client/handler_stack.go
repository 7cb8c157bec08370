package client

import (
	"fmt"
	"path"
	"runtime"
	"strings"
)

const (
	maxStackBytes  = 1024 // the server's limit
	maxStackFrames = 128  // more than fit into maxStackBytes
)

// panicStack returns the innermost frames of the panic that its caller has recovered, one on each line. It leaves
// out those of the runtime and of this package, which are the same for every panic.
func panicStack() string {
	callers := make([]uintptr, maxStackFrames)
	frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)])
	own, more := frames.Next()

	var stack string
	for more {
		var frame runtime.Frame
		frame, more = frames.Next()

		// The file decides, because an inlined closure, such as that of HandleJSON, is named after its caller.
		isOwn := path.Dir(frame.File) == path.Dir(own.File)
		switch {
		case isOwn && strings.HasSuffix(frame.Function, ".runHandler"):
			return stack
		case isOwn || strings.HasPrefix(frame.Function, "runtime.") || strings.HasPrefix(frame.Function, "internal/runtime/"):
			continue
		case stack == "":
			stack = formatFrame(shortenFrame(frame))
			continue
		}

		longer := stack + "\n" + formatFrame(frame)
		if len(longer) > maxStackBytes {
			break
		}
		stack = longer
	}
	return stack
}

func formatFrame(frame runtime.Frame) string {
	return strings.ToValidUTF8(fmt.Sprintf("%s (%s:%d)", frame.Function, frame.File, frame.Line), "")
}

// shortenFrame makes a frame fit into maxStackBytes. It cuts the start of the path, and then that of the function.
func shortenFrame(frame runtime.Frame) runtime.Frame {
	for _, text := range []*string{&frame.File, &frame.Function} {
		for *text != "" && len(formatFrame(frame)) > maxStackBytes {
			*text = (*text)[1:]
		}
	}
	return frame
}
