// Describes the package's exports as a graph of structural types. The graph has no file paths, comments, parameter
// names or internal type names, so refactoring does not change it.
import { globSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import {
  API,
  type Checker,
  type Signature,
  SignatureKind,
  SymbolFlags,
  type Type,
  type Symbol as TypeScriptSymbol
} from 'typescript/unstable/sync'

/** The text of a primitive or literal type, or an index into `ApiSnapshot.types`. */
export type TypeRef = string | number

export interface Member {
  type: TypeRef
  optional: boolean
}

export interface Call {
  parameters: Member[]
  returns: TypeRef
}

export type Shape =
  | { kind: 'union'; members: TypeRef[] }
  | { kind: 'external'; name: string; typeArguments: TypeRef[] }
  | { kind: 'object'; properties: Record<string, Member>; calls: Call[]; constructors: Call[] }

export interface ApiSnapshot {
  /** Keys look like `src: value createNode` and `protocols/raft: type Entry`. */
  exports: Record<string, TypeRef>
  types: Shape[]
}

const ENTRY_POINTS = ['src/index.ts', 'src/testing/index.ts', 'protocols/*/index.ts']
const REPOSITORY = fileURLToPath(new URL('../..', import.meta.url))

export function snapshotApi(root: string): ApiSnapshot {
  const entries = globSync(ENTRY_POINTS, { cwd: root }).sort()
  const folder = mkdtempSync(join(tmpdir(), 'phoenix-api-'))
  const config = join(folder, 'tsconfig.json')
  const compilerOptions = { types: ['node'], typeRoots: [join(REPOSITORY, 'node_modules', '@types')] }
  const files = entries.map((entry) => join(root, entry))
  writeFileSync(
    config,
    JSON.stringify({ extends: join(REPOSITORY, 'tsconfig.json'), compilerOptions, files, include: [] })
  )
  const compiler = new API({ cwd: root })
  try {
    const { program, checker } = compiler.updateSnapshot({ openProjects: [config] }).getProject(config)!
    const graph = new TypeGraph(checker)
    const exports: ApiSnapshot['exports'] = {}
    for (const entry of entries) {
      const file = program.getSourceFile(join(root, entry))!
      const module = checker.getSymbolAtLocation(file)!
      // A class that is exported with `export type` is not a property of the module.
      const values = checker.getPropertiesOfType(checker.getTypeOfSymbol(module)!)
      for (const value of values) exports[`${dirname(entry)}: value ${value.name}`] = graph.typeOf(value)
      for (const exported of checker.getExportsOfModule(module)) {
        const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
        if ((symbol.flags & SymbolFlags.Type) === 0) continue
        exports[`${dirname(entry)}: type ${exported.name}`] = graph.add(checker.getDeclaredTypeOfSymbol(symbol))
      }
    }
    return { exports, types: graph.shapes }
  } finally {
    compiler.close()
    rmSync(folder, { recursive: true })
  }
}

class TypeGraph {
  readonly shapes: Shape[] = []
  readonly #checker: Checker
  readonly #refs = new Map<number, TypeRef>()

  constructor(checker: Checker) {
    this.#checker = checker
  }

  typeOf(symbol: TypeScriptSymbol): TypeRef {
    return this.add(this.#checker.getTypeOfSymbol(symbol)!)
  }

  add(type: Type): TypeRef {
    const known = this.#refs.get(type.id)
    if (known !== undefined) return known
    const isComposite = type.isUnionType() || type.isIntersectionType() || type.isObjectType()
    // The index is reserved first, because types may be recursive.
    const ref = isComposite ? this.shapes.length++ : this.#textOf(type)
    this.#refs.set(type.id, ref)
    if (typeof ref === 'number') this.shapes[ref] = this.#shapeOf(type)
    return ref
  }

  #textOf(type: Type): string {
    return type.isIntrinsicType() || type.isLiteralType() ? this.#checker.typeToString(type) : 'generic'
  }

  #shapeOf(type: Type): Shape {
    const checker = this.#checker
    if (type.isUnionType()) return { kind: 'union', members: type.getTypes().map((member) => this.add(member)) }
    const symbol = type.getSymbol()
    const isNamed = symbol !== undefined && (symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface)) !== 0
    if (checker.isTupleType(type) || (isNamed && isExternal(symbol))) {
      const typeArguments = type.isTypeReference() ? checker.getTypeArguments(type).map((each) => this.add(each)) : []
      return { kind: 'external', name: symbol?.name ?? 'tuple', typeArguments }
    }
    const properties: Record<string, Member> = {}
    for (const property of checker.getPropertiesOfType(type)) {
      if (property.name.includes('#') || this.#isInternal(property)) continue
      // The compiler appends a serial number to well-known symbols such as Symbol.asyncDispose.
      properties[property.name.replace(/@\d+$/, '')] = {
        type: isExternal(property) ? 'inherited' : this.typeOf(property),
        optional: (property.flags & SymbolFlags.Optional) !== 0
      }
    }
    for (const { keyType, valueType } of checker.getIndexInfosOfType(type)) {
      properties[`[${this.#textOf(keyType)}]`] = { type: this.add(valueType), optional: true }
    }
    const signatures = (kind: SignatureKind): Call[] =>
      checker.getSignaturesOfType(type, kind).map((signature) => this.#callOf(signature))
    return {
      kind: 'object',
      properties,
      calls: signatures(SignatureKind.Call),
      constructors: signatures(SignatureKind.Construct)
    }
  }

  #isInternal(symbol: TypeScriptSymbol): boolean {
    return symbol.getJsDocTags(this.#checker).some(({ name }) => name === 'internal')
  }

  #callOf(signature: Signature): Call {
    const parameters = signature.getParameters().map((parameter) => {
      const node = parameter.valueDeclaration?.resolve() as Record<string, unknown> | undefined
      const optional = Boolean(node?.['questionToken'] ?? node?.['initializer'] ?? node?.['dotDotDotToken'])
      return { type: this.typeOf(parameter), optional }
    })
    return { parameters, returns: this.add(this.#checker.getReturnTypeOfSignature(signature)!) }
  }
}

function isExternal({ declarations }: TypeScriptSymbol): boolean {
  return declarations.some(({ path }) => /\.d\.[cm]?ts$/.test(path))
}
