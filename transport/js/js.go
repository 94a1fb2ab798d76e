package js

// Has says whether a client port serves this path from here.
func Has(path string) bool {
	return path == "/kleeblatt.js" || path == "/kleeblatt.d.ts" || path == "/kleeblatt.tgz"
}
