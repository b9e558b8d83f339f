// Types that compare a request with its schema. TypeScript itself reports an unknown field only in an object literal,
// and not in a variable or a spread, where the old name of a renamed optional field would go unnoticed.

/** A value in a request. An optional field may be `undefined`, and is then not sent. */
export type Sent<Value> = Value extends readonly (infer Item)[]
  ? number extends Value["length"]
    ? readonly Sent<Item>[]
    : Readonly<Value>
  : Value extends object
    ? { [Name in keyof Value]: Sent<Value[Name]> | (undefined extends Value[Name] ? undefined : never) }
    : Value;

/** The paths of the fields in `Actual`, at any depth, that `Expected` lacks. */
export type UnknownFields<Actual, Expected, Prefix extends string = ""> = unknown extends Expected
  ? never
  : Actual extends object
    ? UnlessOneMatches<ByVariant<Actual, Extract<Expected, object>, Prefix>>
    : never;

/** One result for each variant that accepts `Actual`. The tuple keeps `never` from vanishing in the union. */
type ByVariant<Actual, Variant, Prefix extends string> = Variant extends unknown
  ? [Actual] extends [Variant]
    ? [InVariant<Actual, Variant, Prefix>]
    : never
  : never;

type UnlessOneMatches<Results extends [unknown]> = [Extract<Results, [never]>] extends [never] ? Results[0] : never;

type InVariant<Actual, Variant, Prefix extends string> = [Actual, Variant] extends [
  readonly (infer Item)[],
  readonly (infer ExpectedItem)[],
]
  ? UnknownFields<Item, ExpectedItem, Prefix>
  : {
      [Name in keyof Actual & string]: Name extends keyof Variant
        ? UnknownFields<Actual[Name], Variant[Name], `${Prefix}${Name}.`>
        : Actual[Name] extends undefined
          ? never
          : `${Prefix}${Name}`;
    }[keyof Actual & string];

/** Accepts any value if `Names` is empty. Otherwise causes a type error that lists the names. */
export type Reject<Names> = [Names] extends [never] ? unknown : { notInApi: Names };

/** The type of an argument that may have only the fields of `Expected`. */
export type Exact<Actual, Expected> = Actual & NoInfer<Reject<UnknownFields<Actual, Expected>>>;
