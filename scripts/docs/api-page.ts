/** Renders docs/api.md from the exported declarations and their doc comments. */

import { type Declaration, membersOf, type Source, type Syntax } from './declarations.ts'
import { type Export, mentionedBy, publicExports, visibleMembers } from './public-api.ts'

const INTRODUCTION = `# API reference

<!-- Generated from the doc comments by \`npm run docs\`. Do not edit. -->

Start with [createNode](#createnode), [Node](#node) and [Agent](#agent). Import the test kit from \`phoenix-mesh/testing\`,
the AI SDK integration from \`phoenix-mesh/ai\`, and everything else from \`phoenix-mesh\`. Durations are in milliseconds
unless stated otherwise.`

/** An export goes into the last section whose pattern matches `path:name`. */
const SECTIONS: [title: string, pattern: RegExp][] = [
  ['Nodes', /./],
  ['Agents and delivery', /^src\/(agent|messaging|delivery)\//],
  ['Messages and errors', /^protocols\//],
  ['Topics', /^src\/pubsub\//],
  ['Pipelines', /^src\/pipeline\//],
  ['Rumours, maps and sets', /^src\/gossip\//],
  ['Rate limits', /^src\/rate-limits\//],
  ['Consensus and placement', /\/(consensus|placement)\//],
  ['Security', /^src\/security\//],
  ['Gateways', /^src\/gateways\//],
  ['Node configuration', /\/config\/|:Limit(s|Options)$/],
  ['Events', /^src\/.*Event(Body)?$/],
  ['The AI SDK', /^src\/ai\//],
  ['Test kit', /^src\/testing\//]
]

export function apiPage(): string {
  const all = publicExports().sort((a, b) => a.name.localeCompare(b.name, 'en'))
  const names = new Map(all.map(({ declaration, name }) => [declaration, name]))
  const grouped = Map.groupBy(all, ({ name, declaration }) =>
    SECTIONS.findLast(([, pattern]) => pattern.test(`${declaration.source.path}:${name}`))
  )
  const blocks = [INTRODUCTION, SECTIONS.map(([title]) => `- ${link(title)}`).join('\n')]
  for (const section of SECTIONS) {
    const entries = grouped.get(section) ?? []
    blocks.push(`## ${section[0]}`, entries.map(({ name }) => link(name)).join(', '))
    blocks.push(...entries.flatMap((entry) => describe(entry, names)))
  }
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

function describe({ name, declaration, typeOnly }: Export, names: Map<Declaration, string>): string[] {
  const { node, source, doc } = declaration
  const blocks = [`### ${name}`, markdown(doc)]
  const members = visibleMembers(declaration, typeOnly)
  if (members === undefined) blocks.push(code(signatureOf(node, source)))
  else {
    const parents: Syntax[] = node.extends ?? (node.superClass ? [node.superClass] : [])
    const inherited = parents.map((parent) => `\`${oneLine(signatureOf(parent, source))}\``)
    if (inherited.length > 0) blocks.push(`Extends ${inherited.join(', ')}.`)
    blocks.push(list(members, source))
  }
  const links = mentionedBy(declaration, typeOnly).flatMap((type) => {
    const exported = names.get(type)
    if (exported === undefined || exported === name) return []
    return exported === type.name ? link(exported) : `${link(exported)} (\`${type.name}\` above)`
  })
  if (links.length > 0) blocks.push(`Types: ${links.join(', ')}.`)
  return blocks
}

/** One list item per member. An inline object type with comments of its own becomes a nested list. */
function list(members: Syntax[], source: Source): string {
  const items = members.map((member) => {
    const signature = signatureOf(member, source)
    const type = member.typeAnnotation?.typeAnnotation
    const nested = type && signature.includes('/**') && (type.types ?? [type]).map(membersOf).find(Boolean)
    const head = oneLine(nested ? signature.split(':')[0]! : signature)
    const doc = markdown(source.docOf(member))
    const item = `- \`${head}\`${doc && `: ${doc}`}${nested ? `\n${list(nested, source)}` : ''}`
    return item.replace(/\n(?=.)/g, '\n  ')
  })
  return items.join('\n')
}

/** The source text of a node, up to its body or initialiser. */
function signatureOf(node: Syntax, source: Source): string {
  const rest = node.function?.body ?? node.body ?? node.declarations?.[0].init ?? node.value
  return source.text(node.span.start, rest?.span?.start ?? node.span.end).replace(/[\s=;]+$/, '')
}

function oneLine(signature: string): string {
  const line = signature
    .replace(/\/\*\*.*?\*\/|\b(override|async) /gs, '')
    .replace(/(?<=[\w'>\]})]) *\n\s*(?=\w)/g, '; ')
    .replace(/\s+/g, ' ')
    .replace(/^readonly |(?<=\() | (?=\))/g, '')
  return /^\w+\?/.test(line) ? line.replaceAll(' | undefined', '') : line
}

function markdown(doc: string): string {
  const [text = '', ...examples] = doc.split('@example')
  const prose = text.replaceAll('](docs/', '](')
  return [prose.trim(), ...examples.map(code)].join('\n\n')
}

function code(text: string): string {
  return `\`\`\`ts\n${text.trim()}\n\`\`\``
}

function link(heading: string): string {
  return `[${heading}](#${heading.toLowerCase().replaceAll(',', '').replaceAll(' ', '-')})`
}
