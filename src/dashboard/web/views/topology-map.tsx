/** The map of nodes and links. It shows less detail as the mesh grows, but always marks the nodes in trouble. */

import { useMemo, useState } from 'preact/hooks'
import type { LinkView, NodeView } from '../../../monitoring/types.ts'
import { Empty } from '../components/basics.tsx'
import { useWidth } from '../hooks.ts'
import { byteRate, duration, shorten } from '../model/format.ts'
import { arc, type Box, LINK_LABEL, labelPoints, layOut, type Placed, type Point } from '../model/layout.ts'
import { type Mesh, statusOf, type Tone } from '../model/mesh.ts'
import { href, updateQuery } from '../route.ts'

/** More links than this would hide the nodes, so only the busiest are drawn. */
const MAX_LINKS = 45
const MAX_LINKS_AMONG_DOTS = 12
const MAX_LABELLED_LINKS = 10
const CHAR_WIDTH = 6.6
/** The symbols repeat the colours, for readers who cannot tell those apart. */
const SYMBOLS: Record<Tone, string> = { good: '', warn: '!', bad: '×', neutral: '?' }
const STEPS: Record<string, number> = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1 }

interface MapProps {
  mesh: Mesh
  selected: NodeView | undefined
  /** The other nodes are dimmed. */
  matching: NodeView[]
  filter: string | undefined
}

export function TopologyMap({ mesh, selected, matching, filter }: MapProps) {
  const [element, width] = useWidth()
  const [pointed, setPointed] = useState<string>()
  const height = mesh.nodes.length <= 12 ? 440 : Math.max(600, 2.5 * mesh.nodes.length)
  const { boxes, placed } = useMemo(() => layOut(mesh.nodes, width, height), [mesh, width, height])
  const positions = new Map(placed.map((place) => [place.node.peer, place]))
  const focus = positions.get(pointed ?? '') ?? positions.get(selected?.peer ?? '')
  const isDetailed = placed.every(({ width, height }) => width >= 84 && height >= 76)
  const links = (focus ? mesh.linksOf(focus.node.peer) : mesh.links)
    .toSorted((a, b) => trafficOf(b) - trafficOf(a))
    .slice(0, focus || isDetailed ? MAX_LINKS : MAX_LINKS_AMONG_DOTS)
  const linked = new Set(focus ? links.flatMap(({ from, to }) => [from, to]) : [])
  const curves = links.map((link) => ({ link, ...arc(positions.get(link.from)!, positions.get(link.to)!) }))
  const radius = isDetailed ? 17 : Math.max(3, Math.min(10, ...placed.map((place) => place.height * 0.24)))
  const labels = isDetailed && curves.length <= MAX_LABELLED_LINKS ? labelPoints(curves, placed, boxes) : []
  const tabStop = selected ?? placed[0]?.node
  return (
    <section class="card map" aria-label="Map">
      <div ref={element}>
        {placed.length === 0 && <Empty title="No nodes yet">Nodes appear here as they join.</Empty>}
        {placed.length > 0 && width > 0 && (
          <svg width={width} height={height} aria-label="Nodes by region and zone" onKeyDown={moveFocus}>
            {boxes.map((box, index) => (
              <Area key={index} box={box} />
            ))}
            {curves.map(({ link, path }) => (
              <path
                key={link.from + link.to}
                d={path}
                class={`link ${focus ? 'focused' : ''} ${link.transport === 'relay' ? 'relayed' : ''}`}
                stroke-width={Math.min(isDetailed ? 6 : 3, Math.max(1, 1.3 * Math.log10(trafficOf(link) / 100)))}
              />
            ))}
            {links.map(
              (link, index) => labels[index] && <LinkLabel key={link.from + link.to} link={link} at={labels[index]} />
            )}
            {placed.map((place) => (
              <a
                key={place.node.peer}
                href={href('topology', { node: place.node === selected ? undefined : place.node.peer, filter })}
                class={`node ${statusOf(place.node).tone} ${matching.includes(place.node) ? '' : 'dimmed'}`}
                data-linked={linked.has(place.node.peer) || undefined}
                aria-label={`${place.node.name}: ${statusOf(place.node).label}`}
                aria-current={place.node === selected ? 'true' : undefined}
                tabindex={place.node === tabStop ? 0 : -1}
                onMouseEnter={() => setPointed(place.node.peer)}
                onMouseLeave={() => setPointed(undefined)}
                onFocus={() => setPointed(place.node.peer)}
                onBlur={() => setPointed(undefined)}
              >
                <Marker mesh={mesh} place={place} radius={radius} isDetailed={isDetailed} />
              </a>
            ))}
            {focus && !isDetailed && (
              <text class="callout" x={Math.min(width - 60, Math.max(60, focus.x))} y={focus.y - radius - 8}>
                {shorten(focus.node.name, 40)}
              </text>
            )}
          </svg>
        )}
      </div>
      <footer>
        <span class="status good">Up</span>
        <span class="status warn">Degraded</span>
        <span class="status bad">Failed</span>
        <span class="status neutral">Not reporting</span>
        <span class="hint">
          {!focus && mesh.links.length > links.length
            ? `The ${links.length} busiest links.`
            : 'Thicker links carry more.'}{' '}
          Select a node for details.
        </span>
      </footer>
    </section>
  )
}

function trafficOf({ sent, received }: LinkView): number {
  return sent + received
}

/** The map is one tab stop. The arrow keys move between its nodes, and Escape clears the selection. */
function moveFocus(event: KeyboardEvent): void {
  if (event.key === 'Escape') updateQuery({ node: undefined })
  const step = STEPS[event.key]
  if (step === undefined) return
  event.preventDefault()
  const nodes = [...(event.currentTarget as Element).querySelectorAll<SVGElement>('.node')]
  nodes.at((nodes.indexOf(event.target as SVGElement) + step) % nodes.length)?.focus()
}

function LinkLabel({ link, at: { x, y } }: { link: LinkView; at: Point }) {
  return (
    <g class="link-label" transform={`translate(${x},${y})`}>
      <rect x={-LINK_LABEL.width / 2} y={-LINK_LABEL.height / 2} {...LINK_LABEL} rx="5" />
      <text y="-3">
        {link.transport} {duration(link.rtt)}
      </text>
      <text y="10">{byteRate(trafficOf(link))}</text>
    </g>
  )
}

function Area({ box: { kind, label, x, y, width, height } }: { box: Box }) {
  return (
    <g class={kind}>
      <rect x={x} y={y} width={width} height={height} rx="8" />
      <text x={x + 11} y={y + 19}>
        {shorten(label, Math.floor((width - 16) / CHAR_WIDTH))}
      </text>
    </g>
  )
}

function Marker({
  mesh,
  place,
  radius,
  isDetailed
}: {
  mesh: Mesh
  place: Placed
  radius: number
  isDetailed: boolean
}) {
  const { node, x, y, width, height } = place
  const { tone, label } = statusOf(node)
  const agents = mesh.agentsOn(node.peer).filter((name) => !name.startsWith('phoenix.'))
  const chars = Math.floor(width / CHAR_WIDTH)
  const lines = [...(tone === 'good' ? [] : [label]), ...wrap(agents, chars, 3)].slice(0, height >= 110 ? 3 : 1)
  const hasName = isDetailed || tone === 'bad' || (height >= 36 && chars >= Math.min(node.name.length, 12))
  return (
    <g transform={`translate(${x},${y})`}>
      <title>{`${node.name}: ${label}\n${agents.join(', ')}`}</title>
      <circle class="halo" r={radius + 4} />
      <circle class="dot" r={radius} />
      <text class="symbol" dy="0.35em" font-size={radius * 1.4}>
        {SYMBOLS[tone]}
      </text>
      {hasName && (
        <text class={isDetailed ? 'name' : 'name small'} y={radius + (isDetailed ? 18 : 12)}>
          {shorten(node.name, Math.max(12, chars))}
        </text>
      )}
      {isDetailed &&
        lines.map((line, index) => (
          <text
            key={index}
            class={index === 0 && tone !== 'good' ? 'detail state' : 'detail'}
            y={radius + 33 + 14 * index}
          >
            {line}
          </text>
        ))}
    </g>
  )
}

/** Fills lines with comma-separated names, and cuts the last line. */
function wrap(names: string[], chars: number, maxLines: number): string[] {
  const lines: string[] = []
  for (const name of names) {
    const last = lines.at(-1)
    const startsLine = last === undefined || (lines.length < maxLines && last.length + name.length + 2 > chars)
    if (startsLine) lines.push(name)
    else lines[lines.length - 1] = `${last}, ${name}`
  }
  return lines.map((line) => shorten(line, chars))
}
