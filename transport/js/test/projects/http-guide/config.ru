# The application around the guide's code. Its database is members.json.
require "./live"

module Membership
  def self.exists?(room:, user:) = JSON.parse(File.read("members.json", encoding: "UTF-8")).include?([room, user])
end

use Rack::Session::Pool
run(lambda do |env|
  user = Rack::Request.new(env).GET["user"]
  session = env["rack.session"]
  case env["PATH_INFO"]
  when "/api/live" then return Live.call(env)
  when "/login" then session.update(user:, jti: SecureRandom.hex)
  when "/api/token" then return session[:user] ? [200, {}, [Live.token(session[:user], session[:jti])]] : [401, {}, []]
  when "/api/logout" then eval(File.read("logout.rb"))
  when "/removed" then eval(File.read("removed.rb"))
  end
  [200, {}, []]
end)
