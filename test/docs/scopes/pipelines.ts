export declare const item: object
