package clientsuite

const (
	stepsPerImport  = 60
	maxImportEvents = 100
)

// An importer is a script that runs again and again. It publishes without waiting for the
// acknowledgements, and closes its client at once.
type importer struct {
	app        *application
	line       *line
	idleClient *randomObject // nil during an import, and until the next client has connected
}

func (a *application) startImporter() error {
	l, err := a.run.addLine("importer", publisherTargets)
	if err != nil {
		return err
	}

	a.importer = &importer{app: a, line: l}
	a.importer.connect()
	return nil
}

func (im *importer) connect() {
	client := im.line.connect(0)
	client.onSuccess = func(Fields) { im.idleClient = client }
}

// act sometimes starts an import, and half of the time a fault with it.
func (im *importer) act() {
	r := im.app.run
	client := im.idleClient
	if client == nil || !r.oneIn(stepsPerImport) {
		return
	}
	im.idleClient = nil

	if r.oneIn(2) {
		im.line.startFault()
	}

	var last *randomObject
	for range pickMagnitude(r.random, 1, maxImportEvents) {
		last = im.app.publishWithoutWaiting(client, importTopic, pickMagnitude(r.random, 10, 1000))
	}
	last.onSuccess = func(Fields) { im.finish(client) }
}

func (im *importer) finish(client *randomObject) {
	r := im.app.run
	closeClient := func(Fields) {
		r.send(client, "close", nil).onSuccess = func(Fields) { im.connect() }
	}

	if r.oneIn(3) {
		r.send(client, "flush", nil).onSuccess = closeClient
	} else {
		closeClient(nil)
	}
}
