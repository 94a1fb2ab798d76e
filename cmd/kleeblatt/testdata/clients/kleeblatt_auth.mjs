// usage: node kleeblatt_auth.mjs URL
//
// Sessions of our own client that prove who they are, by every method that browsers can do, in each serializer: the right secret gets in,
// another does not.
import {readFileSync} from 'node:fs'
import {connect} from './kleeblatt/kleeblatt.js'

const key = '4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510'

const ways = [
  ['ticket', {authid: 'joe'}, 'ticket', 'ticket1', 'other'],
  ['a ticket that is fetched', {authid: 'joe'}, 'ticket', async () => 'ticket1', async () => 'other'],
  ['wampcra, salted', {authid: 'joe'}, 'wampcra', 'secret1', 'other'],
  ['wampcra', {authid: 'ann'}, 'wampcra', 'secret2', 'other'],
  ['scram', {authid: 'eva=1,2'}, 'scram', 'pencil', 'other'],
  ['cryptosign', {authid: 'joe'}, 'cryptosign', key, '00' + key.slice(2)],
  ['cryptosign by the key alone', {}, 'cryptosign', key, '00' + key.slice(2)]
]

// join gives {authid, authmethod}, or {reason, text}.
const join = async (serializer, auth) => {
  try {
    const session = await connect(process.argv[2], {serializer, auth})
    await session.close()
    return session.details
  } catch (e) {
    return {reason: e.uri, text: e.message}
  }
}

let failed = 0
const tell = (title, ok, what) => {
  console.log(ok ? `ok - kleeblatt.js ${title}` : `not ok - kleeblatt.js ${title}: ${JSON.stringify(what)}`)
  if (!ok) failed++
}
for (const serializer of ['json', 'msgpack']) {
  for (const [title, who, method, right, wrong] of ways) {
    const [good, bad] = [await join(serializer, {...who, [method]: right}), await join(serializer, {...who, [method]: wrong})]
    const ok = good.authid === (who.authid ?? 'joe') && good.authmethod.endsWith(method) && bad.reason === 'wamp.error.authentication_denied'
    tell(`${serializer}: ${title}`, ok, [good, bad])
  }
  const nobody = await join(serializer)
  tell(`${serializer}: anonymous`, nobody.authid && nobody.authmethod === 'anonymous', nobody)
}
const warned = []
console.warn = (text) => warned.push(text)
await join('json')
await join('json', {authid: 'joe', ticket: 'ticket1'})
const unproved = await join('json', {authid: 'ann'})
tell('warns of a name without a secret', unproved.authmethod === 'anonymous' && /^[^,]*anonymous, not ann.*secret/.test(warned) && warned.length === 1, [unproved, warned])

// The manual's list of who is online: joe is there before it. The user late comes later, and stays for resume_grace.
await connect(process.argv[2], {auth: {authid: 'joe', ticket: 'ticket1'}})
const [, recipe = 'const online = new Set()'] = readFileSync('docs/build/presence.md', 'utf8').match(/## Online users.*?```js\n(.*?)```/s) ?? []
const online = await new (async () => {}).constructor('session', recipe + '; return online')(await connect(process.argv[2]))
const before = [...online]
await join('json', {authid: 'late', ticket: 'ticket2'})
for (const end = Date.now() + 10_000; !online.has('late') && Date.now() < end; ) await new Promise((done) => setTimeout(done, 5))
tell('the manual finds who is online', before.includes('joe') && !before.includes('late') && online.has('late'), [before, [...online]])

const argon = await join('json', {authid: 'ann', scram: 'ink'})
tell('says what browsers cannot do', /argon2id13.*pbkdf2/.test(argon.text), argon)
const unknown = await join('json', {authid: 'joe', password: 'ink'})
tell('says which methods there are', /password.*ticket, wampcra, scram/.test(unknown.text), unknown)
Object.defineProperty(crypto, 'subtle', {value: undefined}) // as in a page of http://app.example
const insecure = await join('json', {authid: 'eva=1,2', scram: 'pencil'})
tell('says what pages without https cannot do', /https/.test(insecure.text), insecure)
const ticket = await join('json', {authid: 'joe', ticket: 'ticket1'})
tell('a ticket needs no cryptography', ticket.authid === 'joe', ticket)
process.exit(failed ? 1 : 0)
