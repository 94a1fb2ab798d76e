package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/child"
)

const (
	// databaseConnections is how many queries a replica runs at once. Further handlers wait in
	// line.
	databaseConnections = 4
	// slowdownPollInterval is how soon a running query notices a change of the database's speed.
	slowdownPollInterval = 50 * time.Millisecond

	pingRequest  = "ping" // gets its response without a query
	queryRequest = "query"
)

type replicaConfig struct {
	URL           string
	IsNATS, IsOff bool
	Procedure     string
	Concurrency   int
	QueryTime     time.Duration
}

func startReplica(cfg replicaConfig) (*child.Piped, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}

	cmd := exec.Command(self, "-replica", string(encoded))
	cmd.Stderr = os.Stderr
	return child.StartPiped(cmd)
}

// setSlowdown makes the queries of some replicas take factor times as long as usual.
func setSlowdown(factor int, replicas ...*child.Piped) error {
	for _, p := range replicas {
		if _, err := fmt.Fprintln(p.In, factor); err != nil {
			return err
		}
	}
	return nil
}

// runReplica serves calls until its standard input ends. Each line of input is a new slowdown.
func runReplica(encodedConfig string) error {
	var cfg replicaConfig
	if err := json.Unmarshal([]byte(encodedConfig), &cfg); err != nil {
		return err
	}
	db := &database{connections: make(chan struct{}, databaseConnections), queryTime: cfg.QueryTime}
	db.slowdown.Store(1)

	serve := serveKleeblatt
	if cfg.IsNATS {
		serve = serveNATS
	}
	err := serve(cfg, func(request string) string {
		if request == queryRequest {
			db.query()
		}
		return cfg.URL
	})
	if err != nil {
		return err
	}

	for {
		var factor int64
		if _, err := fmt.Scanln(&factor); err != nil {
			return nil
		}
		db.slowdown.Store(factor)
	}
}

// database stands for a connection pool whose queries cannot be canceled.
type database struct {
	connections chan struct{}
	queryTime   time.Duration
	slowdown    atomic.Int64
}

func (db *database) query() {
	db.connections <- struct{}{}
	defer func() { <-db.connections }()

	for remaining := db.queryTime; remaining > 0; {
		factor := time.Duration(db.slowdown.Load())
		began := time.Now()
		time.Sleep(min(remaining*factor, slowdownPollInterval))
		remaining -= time.Since(began) / factor
	}
}
