/*! The JavaScript client of kleeblatt. MIT license. Generated from transport/js/src by go generate; do not edit. */
function p(r){return typeof process>"u"?void 0:process.getBuiltinModule?.(r)}function c(r){let t=p(`node:${r}`);if(!t)throw new Error("kleeblatt/testing needs Node.js 22.3 or later");return t}var f=()=>{if(process.env.KLEEBLATT_BINARY)return process.env.KLEEBLATT_BINARY;let{join:r}=c(
"path"),{resolve:t}=c("module").createRequire(r(process.cwd(),"index.js"));try{let e=t(`kleeblatt-server-${process.platform}-${process.arch}/package.json`);return r(e,"..",process.platform==="win32"?"\
kleeblatt.exe":"kleeblatt")}catch{return"kleeblatt"}},u=class{#e;#i;#t;#s="kleeblatt testcluster has exited: it needs version 0.5, and log: true shows its output";#r=0;#o=Promise.resolve();constructor(t,e,{
env:s,log:a}){let l=["pipe","pipe",a?"inherit":"ignore"],n=c("child_process").spawn(t,e,{stdio:l,env:{...process.env,...s},windowsHide:!0});n.on("error",({code:o})=>{this.#s=`cannot run the server ${t}\
 (${o}): install the package kleeblatt-server, or set KLEEBLATT_BINARY`}),n.stdin.on("error",()=>{}),this.#e=n,this.#t=new Promise(o=>n.on("close",()=>o())),this.#i=c("readline").createInterface({input:n.
stdout})[Symbol.asyncIterator]()}async receive(){let{done:t,value:e}=await this.#n(this.#i.next());if(t)throw await this.#n(this.#t),new Error(this.#s);let s=JSON.parse(e);if(s.error)throw new Error(s.
error);return s}request(t,e){let s=this.#o.then(async()=>{this.#e.stdin.write(`${JSON.stringify({action:t,nodes:e})}
`),await this.receive()});return this.#o=s.catch(()=>{}),s}close(){return this.#s="the cluster is closed",this.#e.stdin.end(),this.#n(this.#t)}async#n(t){let e=[this.#e,this.#e.stdin,this.#e.stdout];this.#r++;
for(let s of e)s.ref();try{return await t}finally{if(this.#r--,!this.#r)for(let s of e)s.unref()}}};function h(r,t){let e=s=>()=>r.request(s,t.map(a=>a.name));return{kill:e("kill"),drain:e("drain"),restart:e(
"restart")}}var y=async(r={})=>{let{nodes:t=1,config:e,args:s=[],binary:a=f()}=r,l=[`--nodes=${t}`];e&&l.push(`--config=${typeof e=="string"?e:c("url").fileURLToPath(e.href)}`);let n=new u(a,["testclu\
ster",...l,"--",...s],r),o=()=>n.close(),{nodes:d}=await n.receive().catch(async i=>{throw await o(),i});return{...h(n,d),nodes:d.map(i=>({...h(n,[i]),name:i.name,url:i.url,listeners:i.listeners,adminUrl:i.
admin_url})),url:d[0].url,urls:d.map(i=>i.url),close:o,[Symbol.asyncDispose??Symbol.for("Symbol.asyncDispose")]:o}};export{f as findBinary,y as startCluster};
