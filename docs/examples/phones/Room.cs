// Prints a room's events, and sends each line of input.
// usage: dotnet run Room.cs URL TOKEN_URL TOPIC
#:property PublishAot=false
using System.Text;
using System.Text.Json.Nodes;

var room = new Room(args[0], args[1], args[2]);
try
{
    var following = room.Follow();
    await await Task.WhenAny(following, Task.Run(SendInput));
    await following;
}
catch (InvalidOperationException e)
{
    Console.Error.WriteLine(e.Message);
    Environment.Exit(1);
}

async Task SendInput()
{
    while (Console.ReadLine() is { } text)
    {
        await room.Send(text);
    }
}

class Room(string url, string tokenUrl, string topic)
{
    static readonly string[] FinalReasons =
    [
        "wamp.error.not_authorized",
        "wamp.error.invalid_argument",
        "wamp.error.invalid_uri",
        "wamp.error.payload_size_exceeded",
        "kleeblatt.error.no_history",
    ];

    readonly HttpClient http = new() { Timeout = TimeSpan.FromSeconds(20) };

    string lastEventId = "";
    string? revokedToken;

    readonly string sequenceName = Guid.NewGuid().ToString();
    long sequenceNumber;
    string? receipt;
    string? sendToken;

    // Receives events until the node refuses the user.
    public Task Follow() => Repeat(Receive, untilSuccess: false);

    // Reads one response to its end, and returns its status.
    async Task<int> Receive()
    {
        var token = await FetchToken();
        if (token == revokedToken)
        {
            throw new InvalidOperationException("refused: kleeblatt.error.revoked");
        }
        var query = "keep=true&last=50&presence=true&topic=" + Uri.EscapeDataString(topic);
        using var request = new HttpRequestMessage(HttpMethod.Get, $"{url}/subscribe?{query}");
        request.Headers.Add("Authorization", "Bearer " + token);
        request.Headers.Add("Last-Event-ID", lastEventId);
        using var reply = await http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead);
        using var reader = new StreamReader(await reply.Content.ReadAsStreamAsync());
        try
        {
            await ReadEvents(reader, token);
        }
        catch (Exception e) when (IsNetworkFailure(e))
        {
            Console.Error.WriteLine(e.Message);
        }
        return (int)reply.StatusCode;
    }

    async Task ReadEvents(StreamReader reader, string token)
    {
        var fields = new Dictionary<string, string>();
        while (await reader.ReadLineAsync().WaitAsync(http.Timeout) is { } line)
        {
            if (line.Split(": ", 2) is [var name, var value])
            {
                fields[name] = value;
            }
            else if (line == "" && fields.TryGetValue("data", out var data))
            {
                HandleEvent(fields.GetValueOrDefault("event", "message"), data, token);
                lastEventId = fields.GetValueOrDefault("id", lastEventId);
                fields.Clear();
            }
        }
    }

    void HandleEvent(string type, string data, string token)
    {
        if (type != "alive")
        {
            Console.WriteLine($"{type} {data}");
        }
        var reason = type == "end" ? (string)JsonNode.Parse(data)!["reason"]! : "";
        if (FinalReasons.Contains(reason))
        {
            throw new InvalidOperationException("refused: " + reason);
        }
        if (reason == "kleeblatt.error.revoked")
        {
            revokedToken = token;
        }
    }

    // Publishes a message exactly once. Await it before the next call.
    public Task Send(string text)
    {
        sequenceNumber++;
        var options = new JsonObject { ["x_once"] = new JsonArray(sequenceName, sequenceNumber) };
        if (receipt != null)
        {
            options["x_after"] = receipt;
        }
        var publication = new JsonObject
        {
            ["topic"] = topic,
            ["args"] = new JsonArray(text),
            ["options"] = options,
        };
        return Repeat(() => Post(publication.ToJsonString()), untilSuccess: true);
    }

    async Task<int> Post(string publication)
    {
        sendToken ??= await FetchToken();
        using var request = new HttpRequestMessage(HttpMethod.Post, $"{url}/publish");
        request.Headers.Add("Authorization", "Bearer " + sendToken);
        request.Content = new StringContent(publication, Encoding.UTF8, "application/json");
        using var reply = await http.SendAsync(request);
        var status = (int)reply.StatusCode;
        if (status == 200)
        {
            receipt = (string?)JsonNode.Parse(await reply.Content.ReadAsStringAsync())!["receipt"];
        }
        else if (status == 401)
        {
            sendToken = null;
        }
        return status;
    }

    async Task<string> FetchToken() => (await http.GetStringAsync(tokenUrl)).Trim();

    // Repeats a request, and throws if its status is final.
    static async Task Repeat(Func<Task<int>> request, bool untilSuccess)
    {
        var previousStatus = 0;
        while (true)
        {
            try
            {
                var status = await request();
                if (status == 200 && untilSuccess)
                {
                    return;
                }
                var mayPass = status is 408 or 429 || (status == 401 && previousStatus != 401);
                if (status / 100 == 4 && !mayPass)
                {
                    throw new InvalidOperationException($"refused: status {status}");
                }
                previousStatus = status;
            }
            catch (Exception e) when (IsNetworkFailure(e))
            {
                Console.Error.WriteLine(e.Message);
            }
            await Task.Delay(500 + Random.Shared.Next(1000));
        }
    }

    static bool IsNetworkFailure(Exception e) =>
        e is IOException or HttpRequestException or TimeoutException or TaskCanceledException;
}
