/*! The JavaScript client of kleeblatt. MIT license. Generated from transport/js/src by go generate; do not edit. */
var j=Symbol.for("kleeblatt.host");var d=class extends Error{static name="StorageError";name="StorageError";code;constructor(e,t,r){super(t,{cause:r}),this.code=e}},m=class extends Error{},ee=64;function p(o){return o+ee}function g(o,e,t){
if(!(o+p(e.data.length)<=t))throw new m(`the outbox holds ${o} of ${t} bytes: wait for deliveries, remove rejected records or raise maxBytes`)}function w(o,e,t){let r=({realm:n,procedure:s,user:i})=>JSON.
stringify({realm:n,procedure:s,user:i});if(r(e)!==r(t))throw new d("mismatch",`${o} is the outbox of ${r(e)}, not of ${r(t)}: use another one`)}function $(o,e){if(e instanceof d||e instanceof m)return e;let t=`cannot use the IndexedDB database ${o}: ${e?.message}`;return e?.name==="QuotaExceededError"?new m(`${t}: the browser's storage is ful\
l`,{cause:e}):e?.name==="VersionError"?new d("version",`${o} has a newer format: reload the page`,e):new d(/NotReadableError|NotFoundError/.test(e?.name)?"damaged":"io",t,e)}function l(o){return new Promise(
(e,t)=>{o.onsuccess=()=>e(o.result),o.onerror=()=>t(o.error)})}async function _(o){if(!globalThis.indexedDB)throw new d("unsupported","this runtime has no IndexedDB: in Node.js, set the option file");
if(!navigator.locks)throw new d("unsupported","an outbox needs the Web Locks API: serve the page from https or localhost");let e=`kleeblatt-outbox ${JSON.stringify([o.realm,o.procedure,o.user])}`,t;try{
let r=indexedDB.open(e,1);return r.onupgradeneeded=()=>{let n=r.result.createObjectStore("records",{keyPath:"id",autoIncrement:!0});n.createIndex("key","key",{unique:!0}),n.createIndex("state","state");
let s=r.result.createObjectStore("meta");s.put(o,"identity"),s.put(0,"bytes")},t=await l(r),w(e,await l(t.transaction("meta").objectStore("meta").get("identity")),o),new O(t)}catch(r){throw t?.close(),
$(e,r)}}async function G(o){return await l(o.get("changes"))??{new:0,failed:0,rejected:0}}async function A(o,e,t){let r=await G(o);e&&r[e]--,t&&r[t]++,o.put(r,"changes")}var O=class{onchange;#e;#t;#r=!1;#n={};constructor(e){
this.#e=e,this.#t=new BroadcastChannel(e.name),this.#t.onmessage=({data:t})=>{t!=="counted"&&(this.#n={}),this.onchange?.()},e.onversionchange=()=>e.close()}add(e,t){return this.#i("strict",async(r,n)=>{
let s=await l(n.get("bytes"));g(s,e,t),n.put(s+p(e.data.length),"bytes"),await l(r.add({...e,state:"new",timeouts:0})),await A(n,void 0,"new")})}get(e){return this.#o(t=>l(t.get(e)))}ids(e,t=1/0,r=0){
return this.#o(async n=>{let s=n.index("state");if(!r)return await l(s.getAllKeys(e,t<2**32?t:void 0));let i=[],a=s.openKeyCursor(e);for(;i.length<t;){let c=await l(a);if(!c)break;let h=c.primaryKey;h<=
r?c.continuePrimaryKey(e,r+1):i.push(h)<t&&c.continue()}return i})}oldestPendingId(){return this.#o(async e=>{let t=n=>l(e.index("state").getAllKeys(n,1)),r=[...await t("new"),...await t("failed")];return r.
length?Math.min(...r):void 0})}update(e,{state:t,timeouts:r,error:n}){return this.#i("strict",async(s,i)=>{let a=await l(s.index("key").get(e));return a?(await l(s.put({...a,state:t,timeouts:r,error:n})),
await A(i,a.state,t),!0):!1})}delete(e,t){return this.#i(t?"relaxed":"strict",async(r,n)=>{let s=await l(r.index("key").get(e));if(!s)return!1;r.delete(s.id);let i=await l(n.get("bytes"));return n.put(
i-p(s.data.length),"bytes"),await A(n,s.state),!0})}totals(){let e=this.#n;return this.#o(async(t,r)=>{let n=await G(r);for(let s of Object.keys(n))e[s]??=await l(t.index("state").count(s))-n[s],n[s]+=
e[s];return{...n,bytes:await l(r.get("bytes"))}})}async asSender(e,t){await navigator.locks.request(this.#e.name,{signal:e},t)}async close(){this.#r=!0,this.#t.close(),this.#e.close()}#o(e){return this.#a(
"readonly","relaxed",e)}async#i(e,t){let r=await this.#a("readwrite",e,t);return this.#r||this.#t.postMessage("counted"),r}async#a(e,t,r){try{let n=this.#e.transaction(["records","meta"],e,{durability:t}),
s=new Promise((a,c)=>{n.oncomplete=a,n.onabort=()=>c(n.error)}),[i]=await Promise.all([r(n.objectStore("records"),n.objectStore("meta")),s]);return i}catch(n){throw $(this.#e.name,n)}}};function D(){}async function L(o,...e){o&&await o(...e)}function N(){let o={};return o.promise=new Promise((e,t)=>{o.resolve=e,o.reject=t}),o}var y=class{#e;wait(){return this.#e??=N(),this.#e.promise}notify(){
this.#e?.resolve(),this.#e=void 0}},I=2**31-1;function B(o,e){let t,r=n=>{n>I?t=setTimeout(()=>r(n-I),I):t=setTimeout(e,Math.max(n,0))};return r(o),()=>clearTimeout(t)}function W(o,e){return new Promise(
(t,r)=>{let n=()=>r(e.reason);e.aborted&&n(),e.addEventListener("abort",n),Promise.resolve(o).then(t,r).then(()=>e.removeEventListener("abort",n))})}function te(o){return Array.from(o,e=>e.toString(16).padStart(2,"0")).join("")}function re(){return crypto.getRandomValues(new Uint8Array(16))}function H(){return te(re())}function q(o){return`a value of type ${o} loses its content when it is sent: convert it to a plain object, an array, a string or a Uint8Array`}var V="wamp.error.payload_size_exceeded";var z="wamp.error.timeout";var Se=16<<20,ve=16<<20;var x=class{first={inFlight:0,window:1};retry={inFlight:0,window:1};pausedUntil=0;#e;#t;#r=0;#n=32;#o=Array.from({length:8},()=>new Map);constructor(e,t){this.#e=e,this.#t=t}mayStart(e,t){let r=t<this.
pausedUntil,n=this.first.inFlight+this.retry.inFlight;return this.#e?!r&&!n:n>=32||e.inFlight>=e.window?!1:e===this.first?!r||e.inFlight<this.#n:!r&&e.inFlight<31&&(this.#n>0||!this.first.inFlight)}onSuccess(e){
e.window=Math.min(e.window+1,32),this.#n=Math.min(this.#n+1,32),this.#r=0}onFailure(e,t){e.window=1,e===this.first&&(this.#n=Math.max(this.#n-1,0)),this.pause(t)}pause(e){e<this.pausedUntil||(this.#r=
Math.min(2*this.#r||100,3e4,this.#t),this.pausedUntil=e+Math.random()*this.#r)}schedule(e,t,r){let n=Math.min(t+1,7);this.#o[n].set(e,r+Math.min(100*2**n,this.#t))}adopt(e){this.#o.some(t=>t.has(e))||
this.#o[7].set(e,0)}unschedule(e){return this.#o.findIndex(t=>t.delete(e))}nextDue(e){return this.#i().find(([,t])=>t<=e)?.[0]}nextChange(e){return e<this.pausedUntil?this.pausedUntil:Math.min(...this.#i().
map(([,t])=>t).filter(t=>t>e))}#i(){return this.#o.map(([e])=>e).filter(Boolean)}};var ne=["kleeblatt.error.rejected",V],S=class{#e;#t;#r=new y;#n=new Set;#o=!1;constructor(e){this.#e=e,this.#t=new x(e.ordered,e.host.timing.maxBackoff)}wake(){this.#r.notify()}reload(){this.#o=!1}endPause(){
this.#t.pausedUntil=0,this.wake()}async run(e,t){let r=this.#t,n=i=>e.current&&!t.aborted&&r.mayStart(i,performance.now());t.addEventListener("abort",()=>this.wake()),this.reload();let s=!1;for(;!t.aborted;){
let i=this.#r.wait(),a=performance.now();try{let c=!s||a>=r.pausedUntil,h=c&&(n(r.first)||n(r.retry))?await this.#a(n):void 0;s&&=!c;let f=h?.state==="failed"?r.retry:r.first;h&&n(f)?this.#c(e,h,f):await this.#i(
i,r.nextChange(a))}catch(c){s=!0,r.pause(performance.now()),this.#e.closing.aborted||this.#e.onStoreError(c)}}}async#i(e,t){let r=t<1/0?B(Math.ceil(t-performance.now()),()=>this.wake()):D;await e,r()}async#a(e){
let{store:t,ordered:r}=this.#e,n;for(;;){let s=r?await t.oldestPendingId():await this.#s(e);if(s===void 0)return;let i=await t.get(s);if(i&&i.state!=="rejected")return i;if(s===n)throw new d("damaged",
`the outbox is damaged: record ${s} is listed, but missing`);this.#t.unschedule(s),n=s}}async#s(e){let{store:t}=this.#e,r=this.#t,n=new Set(this.#n),s=a=>!n.has(a),i=(await t.ids("new",n.size+1)).find(
s);if(i!==void 0)return e(r.first)?i:void 0;if(e(r.retry)){if(!this.#o){this.#o=!0;try{for(let a of(await t.ids("failed")).filter(s))r.adopt(a)}catch(a){throw this.reload(),a}}return r.nextDue(performance.
now())}}async#c(e,t,r){let{store:n,closing:s,ordered:i}=this.#e,a=this.#t,c=a.unschedule(t.id);this.#n.add(t.id),r.inFlight++;let h=await this.#d(e,t);if(s.aborted)return;let f=h?.state==="failed";f?a.
onFailure(r,performance.now()):a.onSuccess(r);let k=await n.settle(t,h).catch(b=>b);f&&!i&&a.schedule(t.id,r===a.retry?c:-1,performance.now()),this.#n.delete(t.id),r.inFlight--,!s.aborted&&(this.#e.onStoreError(
k),this.#e.onOutcome(h))}async#d(e,{key:t,data:r,timeouts:n}){let{host:s,procedure:i,closing:a}=this.#e;if(!r.length)return{state:"rejected",timeouts:n,error:{message:"the record is damaged on disk: r\
emove it"}};let c=new AbortController,h=s.timing.recordTimeout*2**n,f=()=>c.abort(new s.library.WampError(z,`${i} did not respond within ${h} ms`)),k=B(h,f);a.addEventListener("abort",f);try{let b=[s.
library.msgpack.decode(r)];await e.request([48,0,{x_key:t},i,b],{onresponse:D,signal:c.signal});return}catch(b){return{state:ne.includes(b.uri)?"rejected":"failed",timeouts:c.signal.aborted?n+1:n,error:{
uri:b.uri,message:b.message.slice(0,1e3)}}}finally{k(),a.removeEventListener("abort",f)}}};var C=64,v=class{#e;#t=new Map;#r={new:new Set,failed:new Set,rejected:new Set};#n={new:0,failed:0,rejected:0,bytes:0};#o={};constructor(e){this.#e=e}get isBehind(){return this.#t.size>0}rescan(){this.#o=
{}}async get(e){let t=await this.#e.get(e),r=this.#t.get(e);return t&&r?r.delivery&&{...t,...r.delivery}:t}async ids(e,t){if(!this.isBehind)return this.#e.ids(e,t);let r=this.#o,n=[],s,i=r[e]??0;do{s=
await this.#e.ids(e,C,i);for(i of s)this.#t.has(i)?n.length||(r[e]=i):n.push(i)}while(s.length===C&&n.length<(t??1/0));return[...new Set([...n,...this.#r[e]])].sort((a,c)=>a-c).slice(0,t)}async oldestPendingId(){
if(!this.isBehind)return this.#e.oldestPendingId();let e=[...await this.ids("new",1),...await this.ids("failed",1)];return e.length?Math.min(...e):void 0}async totals(){let e=await this.#e.totals();for(let t of Object.
keys(e))e[t]=Math.max(e[t]+this.#n[t],0);return e}async edit(e,t){let r=await(t?this.#e.update(e,t):this.#e.delete(e,!1));for(let[n,s]of this.#t)s.key===e&&this.#s(n);return this.rescan(),r}async settle({
id:e,key:t,data:r,state:n},s){let i={key:t,bytes:p(r.length),storedState:this.#t.get(e)?.storedState??n,delivery:s};try{await this.#a(i),this.#s(e)}catch(a){throw this.#s(e,i),a}}async catchUp(){for(let e=1;this.
isBehind;e=Math.min(2*e,C)){let t=[];for(let[r,n]of this.#t)if(t.push(this.#i(r,n))===e)break;if((await Promise.all(t)).includes(!1))return}}async#i(e,t){let r=await this.#a(t).then(()=>!0,()=>!1);return this.#t.
get(e)===t&&this.#s(e,r?void 0:t),r}async#a({key:e,delivery:t}){await(t?this.#e.update(e,t):this.#e.delete(e,!0)),t&&(this.#o={...this.#o,[t.state]:0})}#s(e,t){this.#c(e,-1),this.#t.delete(e),t&&this.#t.
set(e,t),this.#c(e,1)}#c(e,t){let r=this.#t.get(e);if(!r)return;let n=r.delivery?.state;if(this.#n[r.storedState]-=t,!n){this.#n.bytes-=t*r.bytes;return}this.#n[n]+=t,t>0?this.#r[n].add(e):this.#r[n].
delete(e)}};var oe=256<<20,K=1e3,se=1e3;function ie(o){throw new TypeError(q(o))}var P=class{#e;#t;#r;#n;#o;#i;#a=new AbortController;#s=new y;#c;#d;#u;#l=!1;constructor(e,t,r,n){this.#e=e,this.#t=t,this.#r=new v(
t),this.#n=r,this.#o=n,this.#i=new S({host:e,store:this.#r,procedure:r.procedure,ordered:!!n.ordered,closing:this.#a.signal,onOutcome:s=>this.#w(s),onStoreError:s=>this.#E(s)}),t.onchange=()=>{this.#r.
rescan(),this.#i.reload(),this.#m()},this.#S()}async send(e){let t={key:H(),time:Date.now(),data:this.#e.library.msgpack.encode(e,ie)};return await this.#h(()=>this.#t.add(t,this.#o.maxBytes??oe)),this.#m(),
t.key}status(){return this.#h(async e=>{let{new:t,failed:r,rejected:n,bytes:s}=await e.totals(),i=await e.oldestPendingId(),a=i===void 0?void 0:await e.get(i),c=t+r,h=this.#c??(c?this.#d:void 0);return{
pending:c,failing:r,rejected:n,bytes:s,oldest:a&&new Date(a.time),error:h}})}failing(e=K){return this.#p("failed",e)}rejected(e=K){return this.#p("rejected",e)}async retry(e){return await this.#h(r=>r.
edit(`${e}`,{state:"new",timeouts:0}))?(this.#i.endPause(),this.#m(),!0):!1}async remove(e){let t=await this.#h(r=>r.edit(`${e}`));return t&&this.#m(),t}async flush({signal:e}={}){let t=this.#e.closing;
for(;;){let r=this.#s.wait();if(await this.#h(s=>s.oldestPendingId())===void 0)return;if(t.aborted)throw t.reason;await(e?W(r,e):r)}}async close(){this.#a.signal.aborted||(this.#a.abort(new this.#e.library.
WampError("kleeblatt.error.closed","the outbox is closed: call openOutbox() again")),this.#s.notify(),await this.#r.catchUp(),await this.#t.close())}async#p(e,t){if(!Number.isInteger(t)||t<1)throw new TypeError(
"the limit must be a positive whole number");return this.#h(async r=>{let n=await r.ids(e,t);return(await Promise.all(n.map(i=>r.get(i)))).flatMap(i=>{if(i?.state!==e)return[];let a=i.data.length?this.#e.
library.msgpack.decode(i.data):void 0;return{key:i.key,time:new Date(i.time),value:a,error:i.error}})})}async#h(e){let{signal:t}=this.#a;if(t.aborted)throw t.reason;try{return await e(this.#r)}catch(r){
throw this.#b(r)}}#b(e){return e instanceof m?new this.#e.library.WampError("kleeblatt.error.outbox_full",e.message):e}#m(){this.#i.wake(),this.#s.notify(),L(this.#o.onchange)}#f(e){this.#c=e,this.#c&&
this.#y(this.#c)}#y(e){L(this.#o.onerror??(({message:t})=>console.warn(t)),e)}#w(e){let{uri:t="kleeblatt.error.rejected",message:r}=e?.error??{},n=e&&new this.#e.library.WampError(t,`the outbox for ${this.#n.
procedure} cannot deliver a record: ${r}`),s=e?.state==="rejected";this.#d=s?void 0:n;let i=t==="kleeblatt.error.may_have_run"||this.#e.closing.aborted;n&&(s||t!==this.#u&&!i)&&this.#y(n),s||(this.#u=
n&&t),this.#m()}#E(e){let t=e&&this.#b(e);(t?t.message!==this.#c?.message:!this.#r.isBehind)&&this.#f(t),this.#l||this.#x()}async#x(){let{closing:e,timers:t}=this.#e;for(this.#l=!0;this.#r.isBehind;){
if(await t.sleep(se),e.aborted||this.#a.signal.aborted)return;await this.#r.catchUp(),this.#r.isBehind||this.#f(void 0)}this.#l=!1}async#S(){let e=await this.#g();for(;e;){let t=new AbortController;e.
closed.promise.then(()=>t.abort());let r=this.#v(e,t.signal);e=await this.#g(e),t.abort(),await r}this.#s.notify()}async#g(e){let{requests:t,timers:r}=this.#e,{signal:n}=this.#a;for(;!n.aborted&&!t.error;)
try{return await t.run(s=>s,{isReady:s=>s!==e,signal:n})}catch{await r.sleep(n.aborted?0:10)}}async#v(e,t){let{user:r}=this.#n,n=e.anonymous?null:e.details.authid;if(n!==r){let s=`the outbox of ${r??"\
anonymous sessions"} sends nothing while the session is ${n??"anonymous"}`;return this.#f(new this.#e.library.WampError("kleeblatt.error.user_changed",s))}this.#f(void 0),await this.#t.asSender(t,()=>this.#i.
run(e,t)).catch(s=>t.aborted||this.#f(s))}};function u(o){return typeof process>"u"?void 0:process.getBuiltinModule?.(o)}var ae=32,ce=107;async function de(o){let e=u("node:fs"),{platform:t}=u("node:process");if(t==="darwin"||t.endsWith("bsd")){let{O_CREAT:i,O_NONBLOCK:a}=e.constants,c=e.openSync(`${e.realpathSync(o)}-l\
ock`,i|a|ae,384);return()=>e.closeSync(c)}if(t!=="linux"&&t!=="android")return()=>{};let{dev:r,ino:n}=e.statSync(o,{bigint:!0}),s=u("node:net").createServer(i=>i.destroy());return await new Promise((i,a)=>{
s.on("error",c=>c.code==="EADDRINUSE"?a(c):i()),s.listen({path:`\0kleeblatt-outbox/${r}/${n}/`.padEnd(ce,"-"),exclusive:!0},i)}),s.unref(),()=>s.close()}var T=class o{error;#e;#t;#r;#n;#o;#i;static async open(e,t){
let r=u("node:fs");r.existsSync(t)||r.writeFileSync(t,"",{flag:"a",mode:384});let n=await de(t);try{return new o(e,t,n)}catch(s){throw n(),s}}constructor(e,t,r){let n=u("node:fs");this.#e=e,this.#t=t,
this.#r=r,this.#n=n.openSync(t,"r"),this.#o=n.fstatSync(this.#n,{bigint:!0}).ino}remember(e,t){this.#i=this.#a(e),this.#i.size<t&&this.#s()}checkAndForget(){if(this.error)throw this.error;let e=this.#i;
if(this.#i=void 0,!e)return;let{size:t,head:r}=this.#a(e.head.length);(t!==e.size||u("node:buffer").Buffer.compare(r,e.head))&&this.#s()}checkPath(){if(u("node:fs").statSync(this.#t,{bigint:!0,throwIfNoEntry:!1})?.
ino!==this.#o)throw new d("io",`${this.#e} was deleted or replaced: flush the outbox, close it and open it again`)}close(){u("node:fs").closeSync(this.#n),this.#r()}#a(e){let t=u("node:fs"),r=u("node:\
buffer").Buffer.alloc(e);return t.readSync(this.#n,r,0,e,0),{size:t.fstatSync(this.#n).size,head:r}}#s(){throw this.error=new d("damaged",`${this.#e} was overwritten or truncated: close the outbox and\
 open it again`),this.error}};var Y=1262636874,ue=`
  PRAGMA application_id = ${Y};
  PRAGMA user_version = ${1};
  CREATE TABLE outbox (realm TEXT NOT NULL, procedure TEXT NOT NULL, user TEXT, bytes INTEGER NOT NULL);
  CREATE TABLE records (
    id INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT NOT NULL UNIQUE, time INTEGER NOT NULL, checksum INTEGER NOT NULL,
    state TEXT NOT NULL DEFAULT 'new', timeouts INTEGER NOT NULL DEFAULT 0, error TEXT, data BLOB NOT NULL);
  CREATE INDEX records_by_state ON records (state, id);`,he=`
  PRAGMA temp_store = MEMORY;
  CREATE TEMP TABLE counts (state TEXT PRIMARY KEY, n INTEGER);
  INSERT INTO counts SELECT column1, (SELECT count(*) FROM records WHERE state = column1) FROM (VALUES ('new'), ('failed'), ('rejected'));
  CREATE TEMP TRIGGER on_insert AFTER INSERT ON main.records BEGIN UPDATE counts SET n = n + 1 WHERE state = new.state; END;
  CREATE TEMP TRIGGER on_delete AFTER DELETE ON main.records BEGIN UPDATE counts SET n = n - 1 WHERE state = old.state; END;
  CREATE TEMP TRIGGER on_update AFTER UPDATE OF state ON main.records BEGIN
    UPDATE counts SET n = n + (state = new.state) - (state = old.state);
  END;`,R={busy:5,corrupt:11,full:13,notADatabase:26};function J(o,e){return new d("damaged",`${o} is damaged (${e}): move it away, and recover its records with sqlite3`)}function M(o,e){if(e instanceof
d||e instanceof m)return e;let t=e.errcode&255;return t===R.full?new m(`the disk of ${o} is full: free some space`,{cause:e}):t===R.busy||e.code==="EADDRINUSE"||e.code==="EAGAIN"?new d("locked",`${o} \
is already open: give each outbox its own file`,e):t===R.corrupt||t===R.notADatabase?J(o,e.message):new d("io",`cannot use ${o}: ${e.message}`,e)}function X({key:o,data:e}){let{crc32:t}=u("node:zlib");
return t(e,t(o))}function le(o,e,t){let r=i=>Object.values(o.prepare(`PRAGMA ${i}`).get())[0];if(o.exec("PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = EXTRA; PRAGMA fullfsync = ON; BEGIN EXCLU\
SIVE"),o.prepare("SELECT 1 FROM sqlite_schema").get()||(o.exec(ue),o.prepare("INSERT INTO outbox VALUES (?, ?, ?, 0)").run(t.realm,t.procedure,t.user)),r("application_id")!==Y)throw new d("mismatch",`${e}\
 is not an outbox of this client: use another file`);let n=r("user_version");if(n!==1)throw new d("version",`${e} has format version ${n}: upgrade the client`);let s=r("integrity_check(1)");if(s!=="ok")
throw J(e,`${s}`);w(e,o.prepare("SELECT * FROM outbox").get(),t),o.exec("COMMIT; PRAGMA journal_mode = PERSIST"),o.exec(he)}async function Q(o,e){let t=u("node:sqlite");if(!t)throw new d("unsupported",
"the option file needs node:sqlite: use Node.js 22.13 or later");let r,n;try{let s=u("node:path").resolve(o);return n=await T.open(o,s),r=new t.DatabaseSync(s),le(r,o,e),new U(r,o,n)}catch(s){throw r?.
close(),n?.close(),M(o,s)}}var U=class{#e;#t;#r;#n=new Map;#o=[];constructor(e,t,r){this.#e=e,this.#t=t,this.#r=r,this.#i()}add(e,t){return this.#d(()=>{this.#r.checkPath(),g(this.#a(),e,t);let{key:r,
time:n,data:s}=e;this.#s("INSERT INTO records (key, time, checksum, data) VALUES (?, ?, ?, ?)").run(r,n,X(e),s),this.#s("UPDATE outbox SET bytes = bytes + ?").run(p(s.length))})}get(e){return this.#c(
()=>{let t=this.#s("SELECT * FROM records WHERE id = ?").get(e);if(!t)return;let r=X(t)===t.checksum?t.data:new Uint8Array;return{...t,data:r,error:JSON.parse(t.error)??void 0}})}ids(e,t=-1,r=0){let n="\
SELECT id FROM records WHERE state = ? AND id > ? ORDER BY id LIMIT ?";return this.#c(()=>this.#s(n).all(e,r,t).map(({id:s})=>s))}oldestPendingId(){let e=t=>`SELECT min(id) AS id FROM records WHERE st\
ate = '${t}'`;return this.#c(()=>this.#s(`SELECT min(id) AS id FROM (${e("new")} UNION ALL ${e("failed")})`).get().id??void 0)}update(e,{state:t,timeouts:r,error:n}){return this.#d(()=>this.#s("UPDATE\
 records SET state = ?, timeouts = ?, error = ? WHERE key = ?").run(t,r,JSON.stringify(n??null),e).changes>0)}delete(e){return this.#d(()=>{let[t]=this.#s("DELETE FROM records WHERE key = ? RETURNING \
length(data) AS bytes").all(e);return t&&this.#s("UPDATE outbox SET bytes = bytes - ?").run(p(t.bytes)),!!t})}totals(){let e=t=>this.#s("SELECT n FROM counts WHERE state = ?").get(t).n;return this.#c(
()=>({new:e("new"),failed:e("failed"),rejected:e("rejected"),bytes:this.#a()}))}asSender(e,t){return t()}async close(){this.#u(),this.#e.close(),this.#r.close()}#i(){let e=this.#s("PRAGMA page_size").
get().page_size;this.#r.remember(3*e,this.#s("PRAGMA page_count").get().page_count*e)}#a(){return this.#s("SELECT bytes FROM outbox").get().bytes}#s(e){let t=this.#n.get(e)??this.#e.prepare(e);return this.#n.
set(e,t),t}async#c(e){try{if(this.#r.error)throw this.#r.error;return e()}catch(t){throw M(this.#t,t)}}#d(e){let t=N();return this.#o.length||u("node:timers").setImmediate(()=>this.#u()),this.#o.push(
{apply:e,done:t}),t.promise}#u(e=this.#o.splice(0)){if(e.length)try{this.#r.checkAndForget(),this.#e.exec("BEGIN");let t=e.map(r=>this.#l(r));this.#e.exec("UPDATE outbox SET rowid = abs(random() >> 16\
); COMMIT"),this.#i();for(let[r,{done:n}]of e.entries())n.resolve(t[r])}catch(t){if(this.#p(),e.length>1)for(let r of e)this.#u([r]);else e[0].done.reject(M(this.#t,t))}}#l(e){try{return e.apply()}catch(t){
if(!(t instanceof m))throw t;e.done.reject(t),e.apply=()=>{};return}}#p(){if(!this.#r.error)for(let e of[()=>this.#e.exec("ROLLBACK"),()=>this.#i()])try{e()}catch{}}};var F=o=>typeof o=="string"&&o!==""&&!new RegExp("\\p{Cs}","u").test(o),Z={user:["a string",F],anonymous:["true or false",o=>typeof o=="boolean"],file:["a path",F],maxBytes:["a positive number",o=>typeof o==
"number"&&o>0],ordered:["true or false",o=>typeof o=="boolean"],onerror:["a function",o=>typeof o=="function"],onchange:["a function",o=>typeof o=="function"]};function me(o){for(let[e,t]of Object.entries(
o)){let r=Object.keys(Z);if(!r.includes(e))throw new TypeError(`openOutbox has no option ${e}. Valid options: ${r.join(", ")}`);let[n,s]=Z[e];if(t!==void 0&&!s(t))throw new TypeError(`${e} must be ${n}`)}
if(!o.user==!o.anonymous)throw new TypeError("an outbox needs either the option user or anonymous: true")}async function et(o,e,t){let r=o?.[j];if(!r||!F(e))throw new TypeError("openOutbox(session, pr\
ocedure, {options}) expects its arguments in this order");let n={...t};me(n);let s={realm:r.realm,procedure:e,user:n.user??null},i=n.file?await Q(n.file,s):await _(s);return new P(r,i,s,n)}export{d as StorageError,et as openOutbox};
