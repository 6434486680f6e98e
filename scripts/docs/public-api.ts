/** The package's exports, the types that they mention, and the kinds of node events. */

import { type Declaration, membersOf, Source, type Syntax, typeNamesIn } from './declarations.ts'

const ENTRY_POINTS = ['src/index.ts', 'src/testing/index.ts']

export interface Export {
  name: string
  declaration: Declaration
  typeOnly: boolean
  deprecated: boolean
}

export function publicExports(): Export[] {
  return ENTRY_POINTS.map(Source.of).flatMap((entry) =>
    Array.from(entry.exported).flatMap(([name, { typeOnly, doc }]) => {
      const declaration = entry.resolve(name)
      if (declaration === undefined) return []
      return { name, declaration, typeOnly, deprecated: `${doc}${declaration.doc}`.includes('@deprecated') }
    })
  )
}

/** The members that a user can reach. A class that is exported only as a type has no constructor or statics. */
export function visibleMembers({ node }: Declaration, typeOnly: boolean): Syntax[] | undefined {
  return membersOf(node)?.filter((member) => !(typeOnly && (member.type === 'Constructor' || member.isStatic)))
}

/** The package's own types that appear in a declaration's public signatures. */
export function mentionedBy(declaration: Declaration, typeOnly: boolean): Declaration[] {
  const { node, source } = declaration
  const signatures = node.type === 'ClassDeclaration' ? visibleMembers(declaration, typeOnly) : node
  return [...new Set(typeNamesIn(signatures))].flatMap((name) => source.resolve(name) ?? [])
}

/** The types that the public API mentions, directly or through other types, but does not export. */
export function unexportedTypes(): Declaration[] {
  const exports = publicExports()
  const mentioned = new Set(exports.flatMap(({ declaration, typeOnly }) => mentionedBy(declaration, typeOnly)))
  for (const declaration of mentioned) for (const next of mentionedBy(declaration, true)) mentioned.add(next)
  for (const { declaration } of exports) mentioned.delete(declaration)
  return [...mentioned]
}

/** Every value of `NodeEvent['kind']`. */
export function eventKinds(): string[] {
  const { node, source } = Source.of('src/index.ts').resolve('NodeEvent')!
  return [...new Set(kindsIn(node, source))]
}

function kindsIn(node: Syntax, source: Source): string[] {
  if (node.type === 'TsLiteralType') return [node.literal.value]
  if (node.type === 'TsTypeReference') {
    const target = source.resolve(node.typeName.value)
    return target === undefined ? [] : kindsIn(target.node, target.source)
  }
  const kind = membersOf(node)?.filter((member) => member.key?.value === 'kind')
  const parts: Syntax[] = kind ?? node.types ?? (node.typeAnnotation ? [node.typeAnnotation] : [])
  return parts.flatMap((part) => kindsIn(part, source))
}
