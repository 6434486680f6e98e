/** Reads declarations and their doc comments from the source. It follows imports but does not run the type checker. */

import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseSync, type Span } from '@swc/core'

export const ROOT = join(import.meta.dirname, '..', '..')

/** A node of the swc syntax tree. */
// biome-ignore lint/suspicious/noExplicitAny: the code below walks nodes of every kind by field name
export type Syntax = { type: string; span: Span } & Record<string, any>

export interface Declaration {
  name: string
  source: Source
  node: Syntax
  doc: string
}

const sources = new Map<string, Source>()

/** A parsed module. */
export class Source {
  /** The exported names, each with whether it is exported only as a type. */
  readonly exported = new Map<string, { typeOnly: boolean; doc: string }>()
  readonly path: string
  readonly #bytes: Buffer
  readonly #base: number
  readonly #names = new Map<string, () => Declaration | undefined>()

  /** `path` is relative to the repository. */
  static of(path: string): Source {
    if (!sources.has(path)) sources.set(path, new Source(path))
    return sources.get(path)!
  }

  private constructor(path: string) {
    // Spans are byte offsets from an unspecified base. The leading statement reveals that base.
    const text = `;${readFileSync(join(ROOT, path), 'utf8')}`
    const { span, body } = parseSync(text, { syntax: 'typescript', target: 'esnext' })
    this.path = path
    this.#bytes = Buffer.from(text)
    this.#base = span.start
    for (const statement of body as Syntax[]) {
      if (statement.specifiers) this.#link(statement)
      else this.#declare(statement)
    }
  }

  /** Finds what a name refers to. Returns undefined for globals, type parameters and names from other packages. */
  resolve(name: string): Declaration | undefined {
    return this.#names.get(name)?.()
  }

  text(start: number, end: number): string {
    return this.#bytes.toString('utf8', start - this.#base, end - this.#base)
  }

  /** The doc comment directly before a node, without its markers. */
  docOf(node: Syntax): string {
    const before = this.text(this.#base, node.span.start)
    if (!/\*\/ *\n? *$/.test(before)) return ''
    const comment = before.slice(before.lastIndexOf('/**') + 3, before.lastIndexOf('*/'))
    return comment.replace(/\n *\* ?/g, '\n').trim()
  }

  #link(statement: Syntax): void {
    const from: string | undefined = statement.source?.value
    const isImport = statement.type === 'ImportDeclaration'
    for (const specifier of statement.specifiers) {
      const { local, imported, orig, exported, isTypeOnly } = specifier
      const name: string = (local ?? exported ?? orig).value
      const original: string = (imported ?? local ?? orig).value
      if (from?.startsWith('.'))
        this.#names.set(name, () => Source.of(join(dirname(this.path), from)).resolve(original))
      else if (from === undefined && name !== original) this.#names.set(name, () => this.resolve(original))
      if (isImport) continue
      const doc = this.docOf(specifier) || this.docOf(statement)
      this.exported.set(name, { typeOnly: statement.typeOnly || isTypeOnly, doc })
    }
  }

  #declare(statement: Syntax): void {
    const node: Syntax = statement.declaration ?? statement
    const name: string | undefined = (node.id ?? node.identifier ?? node.declarations?.[0].id)?.value
    if (name === undefined) return
    const declaration = { name, source: this, node, doc: this.docOf(statement) }
    // The first overload of a function carries the comment. A type wins over a value of the same name.
    if (!this.#names.has(name) || node.type.startsWith('Ts')) this.#names.set(name, () => declaration)
    if (statement.declaration) this.exported.set(name, { typeOnly: false, doc: declaration.doc })
  }
}

/** The public members of an interface, class or object type. Undefined for other nodes. */
export function membersOf(node: Syntax): Syntax[] | undefined {
  if (node.type === 'TsInterfaceDeclaration') return node.body.body
  if (node.type === 'TsTypeLiteral') return node.members
  if (node.type !== 'ClassDeclaration') return undefined
  return node.body.filter((member: Syntax, i: number) => {
    const previous = node.body[i - 1]
    const implementsOverloads = member.function?.body && previous?.function && !previous.function.body
    return (
      member.key && !member.type.startsWith('Private') && member.accessibility !== 'private' && !implementsOverloads
    )
  })
}

/** The names of the types in a signature. Function bodies and initialisers are skipped. */
export function* typeNamesIn(value: unknown): Generator<string> {
  if (typeof value !== 'object' || value === null) return
  const node = value as Syntax
  if (node.stmts) return
  if (node.type === 'TsTypeReference') yield node.typeName.value
  if (node.type === 'TsExpressionWithTypeArguments') yield node.expression.value
  for (const [key, child] of Object.entries(node)) if (key !== 'init' && key !== 'value') yield* typeNamesIn(child)
}
