package api

import (
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/operation"
)

// The operations on background tasks.
var (
	ListTasks = operation.Call[console.TasksRequest, console.TaskList]{
		Name: "system.tasks", Method: 0x0042, Route: "GET /v1/system/tasks", Summary: "List running and recent background tasks", InMaintenance: true,
		Text:  "A request to a long-running operation with the header Prefer: respond-async creates a task and returns immediately.",
		Needs: operation.OnSystem[console.TasksRequest](auth.Read, "tasks"),
	}
	GetTask = operation.Call[console.TaskRequest, console.Task]{
		Name: "system.task", Method: 0x0043, Route: "GET /v1/system/tasks/{id}", Summary: "Get a task's progress and result", InMaintenance: true,
		Text: "Works on any node.", Needs: operation.OnSystem[console.TaskRequest](auth.Read, "tasks"),
	}
	CancelTask = operation.Call[console.TaskRequest, console.Task]{
		Name: "system.task_cancel", Method: 0x0044, Effect: operation.Repeat, Route: "DELETE /v1/system/tasks/{id}", Summary: "Cancel a task",
		InMaintenance: true,
		Text:          "Work that is already done is not undone.", Needs: operation.OnSystem[console.TaskRequest](auth.Write, "tasks"),
	}
)
