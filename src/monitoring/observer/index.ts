/** The observing side of monitoring. A node imports it on first use. */

export { Collector, type CollectorComponents, type ReportListener } from './collector.ts'
export { Observer } from './observer.ts'
