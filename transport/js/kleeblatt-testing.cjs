/*! The JavaScript client of kleeblatt. MIT license. Generated from transport/js/src by go generate; do not edit. */
const {TextEncoder, TextDecoder} = globalThis.TextEncoder ? globalThis : require("node:util");
"use strict";var u=Object.defineProperty;var m=Object.getOwnPropertyDescriptor;var y=Object.getOwnPropertyNames;var w=Object.prototype.hasOwnProperty;var v=(s,e)=>{for(var t in e)u(s,t,{get:e[t],enumerable:!0})},b=(s,e,t,r)=>{if(e&&typeof e=="object"||typeof e=="function")for(let n of y(e))!w.call(s,n)&&n!==t&&u(s,n,{get:()=>e[n],enumerable:!(r=m(e,
n))||r.enumerable});return s};var k=s=>b(u({},"__esModule",{value:!0}),s);var P={};v(P,{findBinary:()=>g,startCluster:()=>A});module.exports=k(P);function p(s){return typeof process>"u"?void 0:process.getBuiltinModule?.(s)}function l(s){let e=p(`node:${s}`);if(!e)throw new Error("kleeblatt/testing needs Node.js 22.3 or later");return e}var g=()=>{if(process.env.KLEEBLATT_BINARY)return process.env.KLEEBLATT_BINARY;let s=l(
"module").createRequire(l("path").join(process.cwd(),"index.js"));try{s.resolve("kleeblatt-server")}catch{return"kleeblatt"}return s("kleeblatt-server").findBinary()},h=class{#e;#i;#t;#s="kleeblatt te\
stcluster has exited: it needs version 0.5, and log: true shows its output";#r=0;#o=Promise.resolve();constructor(e,t,{env:r,log:n}){let c=["pipe","pipe",n?"inherit":"ignore"],i=l("child_process").spawn(
e,t,{stdio:c,env:{...process.env,...r},windowsHide:!0});i.on("error",({code:a})=>{this.#s=`cannot run the server ${e} (${a}): install the package kleeblatt-server, or set KLEEBLATT_BINARY`}),i.stdin.on(
"error",()=>{}),this.#e=i,this.#t=new Promise(a=>i.on("close",()=>a())),this.#i=l("readline").createInterface({input:i.stdout})[Symbol.asyncIterator]()}async receive(){let{done:e,value:t}=await this.#n(
this.#i.next());if(e)throw await this.#n(this.#t),new Error(this.#s);let r=JSON.parse(t);if(r.error)throw new Error(r.error);return r}request(e,t){let r=this.#o.then(async()=>{this.#e.stdin.write(`${JSON.
stringify({action:e,nodes:t})}
`),await this.receive()});return this.#o=r.catch(()=>{}),r}close(){return this.#s="the cluster is closed",this.#e.stdin.end(),this.#n(this.#t)}async#n(e){let t=[this.#e,this.#e.stdin,this.#e.stdout];this.#r++;
for(let r of t)r.ref();try{return await e}finally{if(this.#r--,!this.#r)for(let r of t)r.unref()}}};function f(s,e){let t=r=>()=>s.request(r,e.map(n=>n.name));return{kill:t("kill"),drain:t("drain"),restart:t(
"restart")}}var A=async(s={})=>{let{nodes:e=1,config:t,args:r=[],binary:n=g()}=s,c=[`--nodes=${e}`];t&&c.push(`--config=${typeof t=="string"?t:l("url").fileURLToPath(t.href)}`);let i=new h(n,["testclu\
ster",...c,"--",...r],s),a=()=>i.close(),{nodes:d}=await i.receive().catch(async o=>{throw await a(),o});return{...f(i,d),nodes:d.map(o=>({...f(i,[o]),name:o.name,url:o.url,listeners:o.listeners,adminUrl:o.
admin_url})),url:d[0].url,urls:d.map(o=>o.url),close:a,[Symbol.asyncDispose??Symbol.for("Symbol.asyncDispose")]:a}};
