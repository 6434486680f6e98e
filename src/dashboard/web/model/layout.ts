/** Places nodes by region and zone. Positions depend only on names and places, so the map is stable between updates. */

import { type HierarchyRectangularNode, hierarchy, treemap, treemapBinary } from 'd3-hierarchy'
import type { NodeView } from '../../../monitoring/types.ts'

export interface Box {
  kind: 'region' | 'zone'
  label: string
  x: number
  y: number
  width: number
  height: number
}

export interface Point {
  x: number
  y: number
}

export interface Placed extends Point {
  node: NodeView
  /** The size of the node's grid cell. */
  width: number
  height: number
}

interface Group {
  label: string
  children?: Group[]
  nodes?: NodeView[]
}

export const LINK_LABEL = { width: 84, height: 30 }

const LABEL_HEIGHT = 26
/** An upper estimate for the names of regions and zones. */
const AREA_CHAR_WIDTH = 9
const GAP = 10
const BEND = 0.2
/** Labels make a node wider than it is high. */
const CELL_ASPECT = 1.4

export function layOut(nodes: NodeView[], width: number, height: number): { boxes: Box[]; placed: Placed[] } {
  const regions = groupBy(nodes, 'region').map(({ label, nodes }) => ({ label, children: groupBy(nodes, 'zone') }))
  // The margin keeps a zone with few nodes from shrinking to less than its labels need.
  const margin = Math.max(0.5, nodes.length / 16)
  const tree = hierarchy<Group>({ label: '', children: regions }).sum(({ nodes }) =>
    nodes ? nodes.length + margin : 0
  )
  const root = treemap<Group>()
    .tile(treemapBinary)
    .size([width, height])
    .round(true)
    .paddingInner(GAP)
    .paddingOuter(({ depth }) => (depth === 0 ? 1 : GAP))
    .paddingTop(({ depth }) => (depth === 0 ? 1 : LABEL_HEIGHT + 4))(tree)
  const groups = root.descendants().slice(1)
  return { boxes: groups.map(boxOf), placed: groups.flatMap((group) => grid(group.data.nodes ?? [], boxOf(group))) }
}

function groupBy(nodes: NodeView[], key: 'region' | 'zone'): { label: string; nodes: NodeView[] }[] {
  return [...Map.groupBy(nodes, (node) => node[key] ?? '')]
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([label, members]) => ({ label: label || `no ${key}`, nodes: members }))
}

function boxOf({ data, depth, x0, y0, x1, y1 }: HierarchyRectangularNode<Group>): Box {
  return { kind: depth === 1 ? 'region' : 'zone', label: data.label, x: x0, y: y0, width: x1 - x0, height: y1 - y0 }
}

/** Uses the number of columns that gives the largest cells, and centres the last row. */
function grid(nodes: NodeView[], box: Box): Placed[] {
  const free = Math.max(1, box.height - LABEL_HEIGHT)
  const sizeWith = (columns: number) =>
    Math.min(box.width / columns / CELL_ASPECT, free / Math.ceil(nodes.length / columns))
  let columns = 1
  for (let more = 2; more <= nodes.length; more++) if (sizeWith(more) > sizeWith(columns)) columns = more
  const [width, height] = [box.width / columns, free / Math.ceil(nodes.length / columns)]
  return nodes.map((node, index) => {
    const row = Math.floor(index / columns)
    const indent = Math.max(0, (row + 1) * columns - nodes.length) / 2
    const x = box.x + ((index % columns) + indent + 0.5) * width
    return { node, x, y: box.y + LABEL_HEIGHT - 4 + (row + 0.5) * height, width, height }
  })
}

export interface Arc {
  path: string
  /** The point at `t`, which runs from 0 to 1. */
  at(t: number): Point
}

/** A shallow arc, so that a link does not run through the nodes between its ends. */
export function arc(from: Point, to: Point): Arc {
  const [a, b] = from.x < to.x || (from.x === to.x && from.y < to.y) ? [from, to] : [to, from]
  const control = { x: (a.x + b.x) / 2 + (b.y - a.y) * BEND, y: (a.y + b.y) / 2 - (b.x - a.x) * BEND }
  const along = (t: number, axis: keyof Point) =>
    (1 - t) ** 2 * a[axis] + 2 * t * (1 - t) * control[axis] + t ** 2 * b[axis]
  return {
    path: `M${a.x},${a.y} Q${control.x},${control.y} ${b.x},${b.y}`,
    at: (t) => ({ x: along(t, 'x'), y: along(t, 'y') })
  }
}

/** Finds a point on each arc where its label covers no node, area name or other label. Undefined where there is none. */
export function labelPoints(arcs: Arc[], nodes: Point[], boxes: Box[]): (Point | undefined)[] {
  // A node has its name and agents below it.
  const taken = nodes.map(({ x, y }) => ({ x, y: y + 12, width: 110, height: 66 }))
  for (const box of boxes) {
    const width = Math.min(box.width, 2 * GAP + box.label.length * AREA_CHAR_WIDTH)
    taken.push({ x: box.x + width / 2, y: box.y + LABEL_HEIGHT / 2, width, height: LABEL_HEIGHT })
  }
  const isFree = ({ x, y }: Point) =>
    taken.every(
      (other) =>
        Math.abs(x - other.x) > (LINK_LABEL.width + other.width) / 2 ||
        Math.abs(y - other.y) > (LINK_LABEL.height + other.height) / 2
    )
  return arcs.map(({ at }) => {
    const point = [0.5, 0.42, 0.58, 0.34, 0.66, 0.26, 0.74].map(at).find(isFree)
    if (point !== undefined) taken.push({ ...point, ...LINK_LABEL })
    return point
  })
}
