import { useCall } from '../hooks.ts'
import { count, duration, rate } from '../model/format.ts'
import { Chart } from './chart.tsx'

/** The charts of one agent, or of all agents together. */
export function ActivityCharts({ agent }: { agent?: string }) {
  const { value: samples = [] } = useCall('history', { agent }, 1_000)
  return (
    <div class="columns">
      <Chart
        title="Throughput"
        samples={samples}
        format={rate}
        series={[
          { label: 'Handled', key: 'rate', colour: 'blue' },
          { label: 'Failed', key: 'failureRate', colour: 'red' }
        ]}
      />
      <Chart
        title="Jobs"
        samples={samples}
        format={count}
        series={[
          { label: 'Running', key: 'running', colour: 'blue' },
          { label: 'Queued', key: 'queued', colour: 'amber' }
        ]}
      />
      {agent !== undefined && (
        <Chart
          title="Handler time"
          samples={samples}
          format={duration}
          series={[
            { label: 'p50', key: 'p50', colour: 'blue' },
            { label: 'p99', key: 'p99', colour: 'amber' }
          ]}
        />
      )}
    </div>
  )
}
