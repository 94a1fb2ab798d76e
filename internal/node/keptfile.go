package node

import (
	"time"

	"kleeblatt/broker/eventstore"
)

const (
	// keptSaveInterval is how often a node checks whether its list of kept topics has changed.
	keptSaveInterval = 3 * time.Second
	// keptSaveBytesPerSecond limits the wear of the disk by a large list that keeps changing.
	keptSaveBytesPerSecond = 64 << 10
	// finalKeptSaveTimeout is how long a stopping node waits for the last write of the list.
	finalKeptSaveTimeout = 5 * time.Second
)

// keptFileWriter is the goroutine that saves the kept topics of a node without peers. It encodes an
// immutable snapshot, so the size of the list does not matter to the cluster loop.
type keptFileWriter struct {
	node    *Node
	stop    chan time.Time // closed when the event loops have stopped
	stopped chan struct{}

	saved     *eventstore.Topics
	hasSaved  bool // the file has the topics in saved
	isFailing bool
}

// openKeptFile loads the list of the previous run, and starts the goroutine that saves it. The
// event loops must not be running yet.
func (n *Node) openKeptFile() {
	if n.cfg.Data == "" {
		return
	}

	list, err := n.dataDir.KeptList()
	if list != nil {
		err = n.cluster.LoadKeptList(list)
	}
	if err != nil {
		n.log.Warn("cannot load the saved kept topics, so their events are buffered only when their subscribers "+
			"have returned", "err", err, "data", n.cfg.Data)
	}

	n.keptFile = &keptFileWriter{node: n, stop: make(chan time.Time), stopped: make(chan struct{})}
	go n.keptFile.run()
}

func (w *keptFileWriter) run() {
	defer close(w.stopped)
	n := w.node

	for pause := keptSaveInterval; ; {
		select {
		case <-w.stop:
			w.save(n.cluster.KeptTopicsToSave())
			return
		case <-time.After(pause):
		}

		var topics *eventstore.Topics
		if n.clusterExecutor.runAndWaitUntil(w.stop, func() { topics = n.cluster.KeptTopicsToSave() }) {
			written := w.save(topics)
			pause = max(keptSaveInterval, time.Duration(written)*time.Second/keptSaveBytesPerSecond)
		}
	}
}

// save writes the list if it has changed, and returns the number of bytes.
func (w *keptFileWriter) save(topics *eventstore.Topics) int {
	// A run that has failed to start must leave the list to the next one.
	if !isClosed(w.node.portsOpened) || (w.hasSaved && topics == w.saved) {
		return 0
	}

	var list []byte
	if topics != nil {
		list = topics.EncodeKeptList()
	}

	err := w.node.dataDir.SaveKeptList(list)
	hasFailed := err != nil && list != nil // a list that cannot be removed does no harm
	if hasFailed && !w.isFailing {
		w.node.log.Warn("cannot save the kept topics, so subscribers may miss events after a restart", "err", err)
	}

	w.saved = topics
	w.hasSaved = !hasFailed
	w.isFailing = hasFailed
	return len(list)
}

// close saves the final list. The event loops must have stopped. w may be nil.
func (w *keptFileWriter) close() {
	if w == nil {
		return
	}

	close(w.stop)
	select {
	case <-w.stopped:
	case <-time.After(finalKeptSaveTimeout):
	}
}
