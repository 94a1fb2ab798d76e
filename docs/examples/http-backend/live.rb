# live.rb
require "json"
require "jwt"
require "net/http"
require "openssl"

module Live
  URLS = %w[http://127.0.0.1:8080 http://127.0.0.1:8081]

  def self.secret(name)
    # Editors may add a byte order mark and a line break, which the nodes ignore too.
    text = File.read("#{__dir__}/deploy/secrets/#{name}", encoding: "BOM|UTF-8")
    text = text.sub(/[\r\n]+\z/, "")
    raise "kleeblatt: #{name} is empty" if text.empty?

    text
  end

  # Returns a token that is valid for 15 minutes.
  def self.token(user, jti)
    now = Time.now.to_f
    claims = {iss: "app", aud: "kleeblatt", sub: user.to_s, jti:, iat: now, exp: now.to_i + 900}
    JWT.encode(claims, secret("token.secret"), "HS256")
  end

  def self.connect(url)
    options = {use_ssl: url.scheme == "https", open_timeout: 1, read_timeout: 5}
    Net::HTTP.start(url.hostname, url.port, **options)
  end

  def self.unavailable?(reply)
    reply.code == "503" && reply.body.start_with?('{"error":"wamp.error.unavailable"')
  end

  # Sends a request to the first node that is available, and returns its result.
  def self.post(path, body)
    problem = nil
    URLS.each do |node|
      url = URI(node + path)
      http = connect(url)
    rescue SocketError, SystemCallError, Net::OpenTimeout, OpenSSL::SSL::SSLError => error
      problem = error.message # nothing was sent, so try the next node
    else
      request = Net::HTTP::Post.new(url, "Content-Type" => "application/json")
      request.basic_auth("backend", secret("backend.password"))
      reply = http.request(request, body.to_json)
      return JSON.parse(reply.body) if reply.code == "200"

      problem = reply.body
      break unless unavailable?(reply) # the request may have had an effect
    ensure
      http&.finish
    end
    raise "kleeblatt: #{path} failed: #{problem}"
  end

  # Reports whether a node has signed the request within the last five minutes.
  def self.signed?(env, body)
    id = env["HTTP_WEBHOOK_ID"]
    time = env["HTTP_WEBHOOK_TIMESTAMP"]
    signatures = env["HTTP_WEBHOOK_SIGNATURE"].to_s.split
    return false if (Time.now.to_i - time.to_i).abs > 300

    # The file has several keys while you rotate the secret.
    keys = secret("http.secret").scan(%r{whsec_\K[A-Za-z0-9+/]{32,}})
    keys.any? do |key|
      digest = OpenSSL::HMAC.base64digest("SHA256", key.unpack1("m"), "#{id}.#{time}.#{body}")
      signatures.any? { |signature| OpenSSL.secure_compare("v1,#{digest}", signature) }
    end
  end

  # Lets the members of a room subscribe to its topic, and denies everything else.
  def self.allow?(session, uri, action, options)
    room = uri[/\Aapp\.room\.([^.]+)\z/, 1]
    return false unless room && action == "subscribe" && options.fetch("match", "exact") == "exact"

    Membership.exists?(room: URI::RFC2396_Parser.new.unescape(room), user: session["authid"])
  end

  def self.json(reply)
    [200, {"content-type" => "application/json"}, [reply.to_json]]
  end

  # Handles POST /api/live.
  def self.call(env)
    body = env["rack.input"].read
    return [401, {}, []] unless signed?(env, body)

    request = JSON.parse(body)
    return json(error: "wamp.error.no_such_procedure") unless request["router"] == "authorizer"

    json(args: [allow?(*request["args"]) == true])
  end
end
