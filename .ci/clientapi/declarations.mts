// usage: node declarations.mts OLD_FOLDER NEW_FOLDER
//
// Prints each change of the JavaScript client's TypeScript declarations that can break a program written for the old
// ones, and exits with 1 if there is one. It compares syntax, because the compiler's assignability accepts a removed
// option and a narrowed parameter of a method. A change that it does not recognize as compatible counts as a break.
import {readdirSync, readFileSync} from "node:fs";
import {join} from "node:path";
import ts from "typescript";

/** The direction of a value: "in" if the program supplies it, and "out" if the client does. */
type Flow = "in" | "out";

const printer = ts.createPrinter({removeComments: true});

function text(node: ts.Node | undefined): string {
  return node ? printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile()).replace(/\s+/g, " ") : "";
}

function nameOf(node: ts.Node): string {
  const named = ts.isVariableStatement(node) ? node.declarationList.declarations[0] : (node as ts.Declaration);
  return text(ts.getNameOfDeclaration(named)) || ts.SyntaxKind[node.kind];
}

function has(node: ts.Node, flag: ts.ModifierFlags): boolean {
  return (ts.getCombinedModifierFlags(node as ts.Declaration) & flag) !== 0;
}

function isOptional(node: ts.Node): boolean {
  const {questionToken, dotDotDotToken} = node as ts.ParameterDeclaration;
  return Boolean(questionToken ?? dotDotDotToken);
}

function alternatives(type: ts.TypeNode): ts.TypeNode[] {
  if (ts.isParenthesizedTypeNode(type)) return alternatives(type.type);
  return ts.isUnionTypeNode(type) ? type.types.flatMap(alternatives) : [type];
}

/** A union may gain alternatives if the program supplies it, and lose some if the client does. */
function typeFits(old: ts.TypeNode | undefined, updated: ts.TypeNode | undefined, flow: Flow): boolean {
  if (!old || !updated) return old === updated;
  const [before, after] = [alternatives(old), alternatives(updated)];
  if (flow === "in") return before.every((a) => after.some((b) => alternativeFits(a, b, flow)));
  return after.every((b) => before.some((a) => alternativeFits(a, b, flow)));
}

function alternativeFits(old: ts.TypeNode, updated: ts.TypeNode, flow: Flow): boolean {
  if (ts.isFunctionTypeNode(old) && ts.isFunctionTypeNode(updated)) return signatureFits(old, updated, flow);
  if (ts.isTypeLiteralNode(old) && ts.isTypeLiteralNode(updated)) return memberChanges(old.members, updated.members, flow).length === 0;
  if (flow === "out" && text(old) === "string & {}" && text(updated).startsWith('"')) return true; // an open list of strings
  return text(old) === text(updated);
}

/** The client's functions may gain optional parameters. A program's callback may be passed any further ones. */
function signatureFits(old: ts.SignatureDeclaration, updated: ts.SignatureDeclaration, flow: Flow): boolean {
  const parameterFlow = flow === "in" ? "out" : "in";
  const added = updated.parameters.slice(old.parameters.length);
  return (
    typeParametersFit(old.typeParameters, updated.typeParameters) &&
    old.parameters.every((parameter, i) => i < updated.parameters.length && valueFits(parameter, updated.parameters[i], parameterFlow)) &&
    (flow === "in" || added.every(isOptional)) &&
    typeFits(old.type, updated.type, flow)
  );
}

function typeParametersFit(old: readonly ts.TypeParameterDeclaration[] = [], updated: readonly ts.TypeParameterDeclaration[] = []): boolean {
  return old.every((parameter, i) => text(parameter) === text(updated[i])) && updated.slice(old.length).every((parameter) => parameter.default);
}

/** Compares two properties or two parameters. */
function valueFits(old: ts.Node, updated: ts.Node, flow: Flow): boolean {
  const [before, after] = [old as ts.ParameterDeclaration, updated as ts.ParameterDeclaration];
  const [source, target] = flow === "in" ? [before, after] : [after, before];
  return (
    (!isOptional(source) || isOptional(target)) &&
    Boolean(before.dotDotDotToken) === Boolean(after.dotDotDotToken) &&
    (has(old, ts.ModifierFlags.Readonly) || !has(updated, ts.ModifierFlags.Readonly)) &&
    typeFits(before.type, after.type, flow)
  );
}

function memberFits(old: ts.Node, updated: ts.Node, flow: Flow): boolean {
  if (old.kind !== updated.kind || has(old, ts.ModifierFlags.Static) !== has(updated, ts.ModifierFlags.Static)) return false;
  if (has(updated, ts.ModifierFlags.NonPublicAccessibilityModifier)) return text(old) === text(updated);
  if (!ts.isFunctionLike(old) || !ts.isFunctionLike(updated)) return valueFits(old, updated, flow);
  return isOptional(old) === isOptional(updated) && signatureFits(old, updated, flow);
}

/** Each old member needs a compatible successor, and so does each overload. */
function memberChanges(old: readonly ts.Node[], updated: readonly ts.Node[], flow: Flow): string[] {
  const changes = old.flatMap((member) => {
    const successors = updated.filter((other) => nameOf(other) === nameOf(member));
    if (successors.some((other) => memberFits(member, other, flow))) return [];
    return successors.length === 0 ? `${nameOf(member)}: removed` : `${nameOf(member)}: no longer compatible with ${text(member)}`;
  });
  const required = updated.filter((member) => flow === "in" && !isOptional(member) && !old.some((other) => nameOf(other) === nameOf(member)));
  return [...changes, ...required.map((member) => `${nameOf(member)}: added as a required member`)];
}

/** Programs supply the options, and the interfaces that have only optional members. The client supplies the others. */
function flowOf(type: ts.InterfaceDeclaration | ts.ClassDeclaration): Flow {
  return nameOf(type).endsWith("Options") || [...type.members].every(isOptional) ? "in" : "out";
}

function isObjectType(node: ts.Node): node is ts.InterfaceDeclaration | ts.ClassDeclaration {
  return ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node);
}

function declarationChanges(old: ts.Statement, updated: readonly ts.Statement[]): string[] {
  const name = nameOf(old);
  const successors = updated.filter((other) => other.kind === old.kind && nameOf(other) === name);
  const [next] = successors;
  if (!next) return [`${name}: removed`];
  if (has(old, ts.ModifierFlags.Export) && !has(next, ts.ModifierFlags.Export)) return [`${name}: no longer exported`];
  if (ts.isFunctionDeclaration(old)) return memberChanges([old], successors, "out");
  if (isObjectType(old) && isObjectType(next)) {
    const bases = (type: typeof old) => (type.heritageClauses ?? []).flatMap((clause) => clause.types.map(text));
    const changes = memberChanges(old.members, next.members, flowOf(old)).map((change) => `${name}.${change}`);
    for (const base of bases(old)) if (!bases(next).includes(base)) changes.push(`${name}: no longer extends ${base}`);
    if (!typeParametersFit(old.typeParameters, next.typeParameters)) changes.push(`${name}: type parameters changed`);
    return changes;
  }
  // The aliases describe arguments and options.
  const isAlias = ts.isTypeAliasDeclaration(old) && ts.isTypeAliasDeclaration(next);
  const fits = isAlias ? typeParametersFit(old.typeParameters, next.typeParameters) && typeFits(old.type, next.type, "in") : text(old) === text(next);
  return fits ? [] : [`${name}: no longer compatible with ${text(old)}`];
}

function parse(folder: string, file: string): ts.Statement[] {
  const {statements} = ts.createSourceFile(file, readFileSync(join(folder, file), "utf8"), ts.ScriptTarget.Latest, true);
  return statements.filter((statement) => !ts.isImportDeclaration(statement));
}

const [oldFolder, newFolder] = process.argv.slice(2);
const files = readdirSync(oldFolder).filter((file) => file.endsWith(".d.ts"));
if (files.length === 0) throw new Error(`${oldFolder} has no declarations`);
for (const file of files) {
  const updated = parse(newFolder, file);
  for (const change of parse(oldFolder, file).flatMap((old) => declarationChanges(old, updated))) {
    console.log(`- ${file}: ${change}`);
    process.exitCode = 1;
  }
}
