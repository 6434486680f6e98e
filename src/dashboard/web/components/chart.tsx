import { useEffect, useRef } from 'preact/hooks'
import UPlot from 'uplot'
import type { Sample } from '../../core/history.ts'
import { useWidth } from '../hooks.ts'
import { clock } from '../model/format.ts'
import { Card } from './basics.tsx'

/** These colours have enough contrast in both themes. */
const COLOURS = { blue: '#4c7df0', red: '#e5484d', amber: '#d98a0b' }
const GRID = { stroke: '#8884', width: 1 }
const HEIGHT = 130
const MIN_SPAN_MS = 60_000
/** A longer pause between samples is drawn as a gap. */
const MAX_GAP_MS = 5_000

interface ChartProps {
  title: string
  samples: readonly Sample[]
  series: { label: string; key: keyof Sample; colour: keyof typeof COLOURS }[]
  format(value: number | undefined): string
}

/** Line chart of the last minutes. Its legend shows the values under the pointer, or else the latest. */
export function Chart({ title, samples, series, format }: ChartProps) {
  const [element, width] = useWidth()
  const plot = useRef<UPlot | undefined>(undefined)
  useEffect(() => {
    plot.current = new UPlot(optionsOf(element.current!, series, format), [[]], element.current!)
    return () => plot.current!.destroy()
  }, [])
  useEffect(() => {
    const points = samples.flatMap((sample, index): (Partial<Sample> & { at: number })[] =>
      index > 0 && sample.at - samples[index - 1]!.at > MAX_GAP_MS ? [{ at: sample.at - 1 }, sample] : [sample]
    )
    const values = series.map(({ key }) => points.map((point) => point[key] ?? null))
    plot.current!.setSize({ width, height: HEIGHT })
    plot.current!.setData([points.map(({ at }) => at), ...values])
  }, [samples, width])
  return (
    <Card title={title}>
      <div class="chart" ref={element} />
    </Card>
  )
}

function timeRange(first = Date.now(), last = first): [number, number] {
  return [Math.min(first, last - MIN_SPAN_MS), last]
}

function optionsOf(element: Element, series: ChartProps['series'], format: ChartProps['format']): UPlot.Options {
  const axis = { stroke: () => getComputedStyle(element).color, font: '11px system-ui', ticks: { show: false } }
  return {
    width: 0,
    height: HEIGHT,
    ms: 1,
    padding: [8, 24, 0, 0],
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: ({ data: [times] }) => timeRange(times[0], times[times.length - 1]) },
      y: { range: (_, __, highest) => [0, Math.max(1, highest * 1.15)] }
    },
    axes: [
      { ...axis, size: 24, space: 80, grid: { show: false }, values: (_, ticks) => ticks.map(clock) },
      { ...axis, size: 58, space: 28, grid: GRID, incrs: STEPS, values: (_, ticks) => ticks.map(format) }
    ],
    series: [
      {},
      ...series.map(
        ({ label, colour }): UPlot.Series => ({
          label,
          stroke: COLOURS[colour],
          fill: `${COLOURS[colour]}1a`,
          width: 1.5,
          points: { show: false },
          value: ({ data }, value, index, at) => format((at === null ? data[index]?.at(-1) : value) ?? undefined)
        })
      )
    ]
  }
}

/** Whole steps, because some charts show counts. */
const STEPS = Array.from({ length: 9 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat()
