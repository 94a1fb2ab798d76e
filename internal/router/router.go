package router

import (
	"kleeblatt/internal/tables"
	"kleeblatt/internal/worker"
)

// The names that programs of version 0.1 use.
type (
	Conn         = worker.Conn
	Effect       = worker.Effect
	Input        = worker.Input
	Op           = worker.Op
	RealmConfig  = worker.RealmConfig
	Realms       = worker.Realms
	Worker       = worker.Worker
	WorkerConfig = worker.WorkerConfig
	Tables       = tables.Tables
	TablesConfig = tables.Config
	TablesEffect = tables.Effect
)

const (
	InOpened  = worker.InOpened
	InMessage = worker.InMessage
	InClosed  = worker.InClosed
	InApplied = worker.InApplied

	FxSend    = worker.FxSend
	FxFanout  = worker.FxFanout
	FxPropose = worker.FxPropose

	TxPropose = tables.TxPropose
	TxApplied = tables.TxApplied
	TxBarrier = tables.TxBarrier
)

// NewRealms returns the realms with empty tables.
func NewRealms(configs ...RealmConfig) (*Realms, error) { return worker.NewRealms(configs...) }

// NewTables returns empty tables.
func NewTables(c TablesConfig) *Tables { return tables.New(c) }

// NewWorker returns a worker without sessions.
func NewWorker(c WorkerConfig) *Worker { return worker.NewWorker(c) }
