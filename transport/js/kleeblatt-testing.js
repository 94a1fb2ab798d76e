/*! The JavaScript client of kleeblatt. MIT license. Generated from transport/js/src by go generate; do not edit. */
function h(r){return typeof process>"u"?void 0:process.getBuiltinModule?.(r)}function l(r){let s=h(`node:${r}`);if(!s)throw new Error("kleeblatt/testing needs Node.js 22.3 or later");return s}var f=()=>{if(process.env.KLEEBLATT_BINARY)return process.env.KLEEBLATT_BINARY;let r=l(
"module").createRequire(l("path").join(process.cwd(),"index.js"));try{r.resolve("kleeblatt-server")}catch{return"kleeblatt"}return r("kleeblatt-server").findBinary()},u=class{#e;#i;#t;#s="kleeblatt te\
stcluster has exited: it needs version 0.5, and log: true shows its output";#r=0;#o=Promise.resolve();constructor(s,e,{env:t,log:a}){let c=["pipe","pipe",a?"inherit":"ignore"],n=l("child_process").spawn(
s,e,{stdio:c,env:{...process.env,...t},windowsHide:!0});n.on("error",({code:o})=>{this.#s=`cannot run the server ${s} (${o}): install the package kleeblatt-server, or set KLEEBLATT_BINARY`}),n.stdin.on(
"error",()=>{}),this.#e=n,this.#t=new Promise(o=>n.on("close",()=>o())),this.#i=l("readline").createInterface({input:n.stdout})[Symbol.asyncIterator]()}async receive(){let{done:s,value:e}=await this.#n(
this.#i.next());if(s)throw await this.#n(this.#t),new Error(this.#s);let t=JSON.parse(e);if(t.error)throw new Error(t.error);return t}request(s,e){let t=this.#o.then(async()=>{this.#e.stdin.write(`${JSON.
stringify({action:s,nodes:e})}
`),await this.receive()});return this.#o=t.catch(()=>{}),t}close(){return this.#s="the cluster is closed",this.#e.stdin.end(),this.#n(this.#t)}async#n(s){let e=[this.#e,this.#e.stdin,this.#e.stdout];this.#r++;
for(let t of e)t.ref();try{return await s}finally{if(this.#r--,!this.#r)for(let t of e)t.unref()}}};function p(r,s){let e=t=>()=>r.request(t,s.map(a=>a.name));return{kill:e("kill"),drain:e("drain"),restart:e(
"restart")}}var y=async(r={})=>{let{nodes:s=1,config:e,args:t=[],binary:a=f()}=r,c=[`--nodes=${s}`];e&&c.push(`--config=${typeof e=="string"?e:l("url").fileURLToPath(e.href)}`);let n=new u(a,["testclu\
ster",...c,"--",...t],r),o=()=>n.close(),{nodes:d}=await n.receive().catch(async i=>{throw await o(),i});return{...p(n,d),nodes:d.map(i=>({...p(n,[i]),name:i.name,url:i.url,listeners:i.listeners,adminUrl:i.
admin_url})),url:d[0].url,urls:d.map(i=>i.url),close:o,[Symbol.asyncDispose??Symbol.for("Symbol.asyncDispose")]:o}};export{f as findBinary,y as startCluster};
