package js

// Has reports whether [ServeHTTP] handles the URL path.
func Has(path string) bool {
	return path == "/kleeblatt.js" || path == "/kleeblatt.d.ts" || path == "/kleeblatt.tgz"
}
