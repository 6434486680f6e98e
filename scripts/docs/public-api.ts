/** The package's exports, the types that they mention, and the fields of node events. */

import { type Declaration, membersOf, Source, type Syntax, typeNamesIn } from './declarations.ts'

const ENTRY_POINTS = ['src/index.ts', 'src/testing/index.ts', 'src/ai/index.ts']

export interface Export {
  name: string
  declaration: Declaration
  typeOnly: boolean
}

export function publicExports(): Export[] {
  return ENTRY_POINTS.map(Source.of).flatMap((entry) =>
    Array.from(entry.exported).flatMap(([name, { typeOnly }]) => {
      const declaration = entry.resolve(name)
      if (declaration === undefined) return []
      return { name, declaration, typeOnly }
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

/** Every value of `NodeEvent['kind']`, with the fields that events of that kind can have. */
export function eventFields(): Map<string, Set<string>> {
  const { node, source } = Source.of('src/index.ts').resolve('NodeEvent')!
  const byKind = new Map<string, Set<string>>()
  for (const members of variantsOf(node, source)) {
    const fields = members.map(({ key }): string => key.value)
    const kind = members[fields.indexOf('kind')]?.typeAnnotation.typeAnnotation
    for (const { literal } of kind?.types ?? (kind === undefined ? [] : [kind])) {
      byKind.set(literal.value, new Set([...(byKind.get(literal.value) ?? []), ...fields]))
    }
  }
  return byKind
}

/** The members of each object type in a union. A type from outside the package, such as `Extract`, has none. */
function variantsOf(node: Syntax, source: Source): Syntax[][] {
  const expand = (part: Syntax): Syntax[][] => variantsOf(part, source)
  const intersect = (left: Syntax[][], part: Syntax): Syntax[][] =>
    left.flatMap((members) => expand(part).map((more) => [...members, ...more]))
  const name: string | undefined = (node.typeName ?? node.expression)?.value
  if (name !== undefined) {
    const target = source.resolve(name)
    return target === undefined ? [[]] : variantsOf(target.node, target.source)
  }
  if (node.type === 'TsUnionType') return node.types.flatMap(expand)
  if (node.type === 'TsIntersectionType') return node.types.reduce(intersect, [[]])
  const members = membersOf(node)
  return members === undefined ? expand(node.typeAnnotation) : (node.extends ?? []).reduce(intersect, [members])
}
