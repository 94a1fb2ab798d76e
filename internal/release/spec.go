package release

import "time"

// Media types and fixed values of the OCI image specification 1.1.
const (
	mediaTypeIndex    = "application/vnd.oci.image.index.v1+json"
	mediaTypeManifest = "application/vnd.oci.image.manifest.v1+json"
	mediaTypeConfig   = "application/vnd.oci.image.config.v1+json"
	mediaTypeLayer    = "application/vnd.oci.image.layer.v1.tar+gzip"
	layoutVersion     = "1.0.0"

	// the annotation for an image's tag, on the descriptors in index.json
	annotationImageTag = "org.opencontainers.image.ref.name"
	// the annotation for the full image name, which containerd reads
	annotationImageName = "io.containerd.image.name"

	layoutFile = "oci-layout"
	indexFile  = "index.json"
	blobDir    = "blobs/sha256/"
	// dockerManifestFile lists the images for container engines that predate the OCI layout.
	dockerManifestFile = "manifest.json"
)

type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Platform    *platform         `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

type platform struct {
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
	Variant      string `json:"variant,omitempty"`
}

type imageIndex struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Manifests     []descriptor `json:"manifests"`
}

type manifest struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Config        descriptor   `json:"config"`
	Layers        []descriptor `json:"layers"`
}

type imageConfig struct {
	Created time.Time `json:"created"`
	platform
	Config  ociContainerConfig `json:"config"`
	RootFS  rootFS             `json:"rootfs"`
	History []layerHistory     `json:"history"`
}

type ociContainerConfig struct {
	User         string              `json:"User"`
	ExposedPorts map[string]struct{} `json:"ExposedPorts"`
	Env          []string            `json:"Env"`
	Entrypoint   []string            `json:"Entrypoint"`
	Cmd          []string            `json:"Cmd"`
	Volumes      map[string]struct{} `json:"Volumes"`
	WorkingDir   string              `json:"WorkingDir"`
	Labels       map[string]string   `json:"Labels"`
	StopSignal   string              `json:"StopSignal"`
	Healthcheck  *healthCheck        `json:"Healthcheck,omitempty"`
}

// healthCheck is Docker's extension of the image configuration.
type healthCheck struct {
	Test                           []string
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
}

type rootFS struct {
	Type    string   `json:"type"`
	DiffIDs []string `json:"diff_ids"`
}

type layerHistory struct {
	Created   time.Time `json:"created"`
	CreatedBy string    `json:"created_by"`
}

type imageLayout struct {
	Version string `json:"imageLayoutVersion"`
}

type dockerImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}
