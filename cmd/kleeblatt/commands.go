//go:build !slim

package main

func commands() []*command {
	return []*command{
		serveCommand, initCommand, checkCommand, importCommand, postgresSchemaCommand, userCommand, subCommand,
		pubCommand, callCommand, registerCommand, sidecarCommand, benchCommand, pluginCommand, explainCommand,
		statusCommand,
		topCommand, tailCommand, sessionsCommand, endSessionCommand, retainedCommand, historyCommand, backupCommand,
		restoreCommand, reloadCommand, drainCommand, waitCommand, forgetCommand, demoCommand, testClusterCommand,
		completionCommand, manCommand, versionCommand,
	}
}

// buildVariant is the suffix that the version command prints after the architecture.
const buildVariant = ""
