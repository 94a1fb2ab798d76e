//go:build !slim

package main

func commands() []*command {
	return []*command{serveCommand, checkCommand, userCommand, subCommand, pubCommand, callCommand, registerCommand, benchCommand, pluginCommand, explainCommand, statusCommand, topCommand, sessionsCommand, endCommand, retainedCommand, historyCommand, backupCommand, restoreCommand, reloadCommand, drainCommand, forgetCommand, demoCommand, completionCommand, manCommand, versionCommand}
}

// kind is what version says of the build, behind the processor.
const kind = ""
