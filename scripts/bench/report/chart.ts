/** Draws the side-by-side results as an SVG bar chart on a logarithmic axis, with losses to the left of parity. */
import { isLevel, type Row } from '../harness/compare.ts'
import { rounded } from './markdown.ts'
import { type Standing, standings } from './standings.ts'

const WIDTH = 900
const MARGIN = 20
const TOP = 84
const ROW_HEIGHT = 40
const BAR_HEIGHT = 18
const PLOT = { left: 470, right: WIDTH - 70 }

/** The background is opaque, because the page's theme may differ from the colour scheme that an image sees. */
const STYLE = `
svg { --paper: #ffffff; --ink: #1f2328; --faint: #59636e; --grid: #d8dee4; --ahead: #0969da; --behind: #bc4c00 }
@media (prefers-color-scheme: dark) {
  svg { --paper: #0d1117; --ink: #f0f6fc; --faint: #9fa7b0; --grid: #30363d; --ahead: #4493f8; --behind: #f0883e }
}
text { font: 14px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: var(--ink) }
.title { font-size: 17px; font-weight: 600 }
.note { font-size: 12px; fill: var(--faint) }
.paper { fill: var(--paper); stroke: var(--grid) }
.grid { stroke: var(--grid) }
.parity { stroke: var(--ink) }
.level { fill: var(--faint) }
.ahead { fill: var(--ahead) }
.behind { fill: var(--behind) }
`
const TITLE = 'phoenix-mesh against the best peer in each case, and against three Restate nodes'
const NOTE =
  'A bar to the right of 1× means that the mesh is faster or uses less memory. Grey is level, within 10 %. The axis is logarithmic.'

export function renderChart(rows: readonly Row[]): string {
  const bars = standings(rows)
  const exponents = bars.map(({ advantage }) => Math.log2(advantage))
  const [least, most] = [Math.floor(Math.min(-1, ...exponents)), Math.ceil(Math.max(1, ...exponents))]
  const xOf = (ratio: number): number =>
    Math.round(PLOT.left + ((Math.log2(ratio) - least) / (most - least)) * (PLOT.right - PLOT.left))
  const bottom = TOP + bars.length * ROW_HEIGHT
  const height = bottom + MARGIN
  const ticks = Array.from({ length: most - least + 1 }, (_, i) => 2 ** (least + i))
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img">`,
    `<title>${TITLE}</title>`,
    `<style>${STYLE}</style>`,
    `<rect class="paper" fill="#ffffff" x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="6"/>`,
    text(MARGIN, 30, TITLE, 'class="title"'),
    text(MARGIN, 50, NOTE, 'class="note"'),
    ...ticks.flatMap((tick) => [
      `<path class="${tick === 1 ? 'parity' : 'grid'}" d="M${xOf(tick)} ${TOP}V${bottom}"/>`,
      text(xOf(tick), TOP - 6, `${rounded(tick)}×`, 'class="note" text-anchor="middle"')
    ]),
    ...bars.flatMap((standing, i) => bar(standing, TOP + (i + 0.5) * ROW_HEIGHT, xOf)),
    '</svg>\n'
  ].join('\n')
}

function bar({ measured, peer, row, advantage }: Standing, middle: number, xOf: (ratio: number) => number): string[] {
  const [parity, end] = [xOf(1), xOf(advantage)]
  const isAhead = advantage >= 1
  const side = isAhead ? 'ahead' : 'behind'
  const box = `x="${Math.min(parity, end)}" y="${middle - BAR_HEIGHT / 2}" width="${Math.max(1, Math.abs(end - parity))}"`
  return [
    text(MARGIN, middle - 2, measured),
    text(MARGIN, middle + 13, `${rounded(row.value)} ${row.unit}; ${peer}: ${rounded(row.baseline)}`, 'class="note"'),
    `<rect class="${isLevel(advantage) ? 'level' : side}" ${box} height="${BAR_HEIGHT}"/>`,
    text(
      isAhead ? end + 6 : end - 6,
      middle + 5,
      `${advantage.toFixed(2)}×`,
      `text-anchor="${isAhead ? 'start' : 'end'}"`
    )
  ]
}

function text(x: number, y: number, content: string, attributes = ''): string {
  const escaped = content.replaceAll('`', '').replaceAll('&', '&amp;').replaceAll('<', '&lt;')
  return `<text x="${x}" y="${y}" ${attributes}>${escaped}</text>`
}
