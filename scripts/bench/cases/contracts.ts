import { measureSolo } from '../harness/solo.ts'
import { type Case, job, rate } from './types.ts'

const requests = (contender: string) => job({ contender, pattern: 'local-requests', messages: 300_000, inFlight: 256 })

export const contract: Case = {
  name: 'contract',
  unit: 'requests/s',
  measure: measureSolo,
  value: rate,
  ours: requests('contract'),
  against: [{ job: requests('validator'), atLeast: 0.95 }]
}
