from google.protobuf import any_pb2 as _any_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Absence(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ABSENCE_UNSPECIFIED: _ClassVar[Absence]
    ABSENCE_MISSING: _ClassVar[Absence]
    ABSENCE_EXPIRED: _ClassVar[Absence]

class Consistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONSISTENCY_UNSPECIFIED: _ClassVar[Consistency]
    CONSISTENCY_LINEARIZABLE: _ClassVar[Consistency]
    CONSISTENCY_SESSION: _ClassVar[Consistency]
    CONSISTENCY_ANY: _ClassVar[Consistency]

class FieldKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FIELD_KIND_UNSPECIFIED: _ClassVar[FieldKind]
    FIELD_KIND_VECTOR: _ClassVar[FieldKind]
    FIELD_KIND_MULTI_VECTOR: _ClassVar[FieldKind]
    FIELD_KIND_NUMBER: _ClassVar[FieldKind]
    FIELD_KIND_KEYWORDS: _ClassVar[FieldKind]
    FIELD_KIND_ATTRIBUTES: _ClassVar[FieldKind]
    FIELD_KIND_BYTES: _ClassVar[FieldKind]
    FIELD_KIND_TEXT: _ClassVar[FieldKind]

class FieldState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FIELD_STATE_UNSPECIFIED: _ClassVar[FieldState]
    FIELD_STATE_BACKFILLING: _ClassVar[FieldState]
    FIELD_STATE_READY: _ClassVar[FieldState]

class DuplicateKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DUPLICATE_KIND_UNSPECIFIED: _ClassVar[DuplicateKind]
    DUPLICATE_KIND_IDENTICAL: _ClassVar[DuplicateKind]
    DUPLICATE_KIND_SAME_IMAGE: _ClassVar[DuplicateKind]
    DUPLICATE_KIND_PART_OF: _ClassVar[DuplicateKind]
    DUPLICATE_KIND_SIMILAR_SHOT: _ClassVar[DuplicateKind]
    DUPLICATE_KIND_RAW_PAIR: _ClassVar[DuplicateKind]

class Difference(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DIFFERENCE_UNSPECIFIED: _ClassVar[Difference]
    DIFFERENCE_ROTATED: _ClassVar[Difference]
    DIFFERENCE_MIRRORED: _ClassVar[Difference]
    DIFFERENCE_GRAYSCALE: _ClassVar[Difference]
    DIFFERENCE_BRIGHTNESS: _ClassVar[Difference]
    DIFFERENCE_SHARPNESS: _ClassVar[Difference]
    DIFFERENCE_OVERLAY: _ClassVar[Difference]
    DIFFERENCE_COLORS: _ClassVar[Difference]
    DIFFERENCE_CONTENT: _ClassVar[Difference]
    DIFFERENCE_PARTIAL: _ClassVar[Difference]

class AttributeType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ATTRIBUTE_TYPE_UNSPECIFIED: _ClassVar[AttributeType]
    ATTRIBUTE_TYPE_STRING: _ClassVar[AttributeType]
    ATTRIBUTE_TYPE_INTEGER: _ClassVar[AttributeType]
    ATTRIBUTE_TYPE_FLOAT: _ClassVar[AttributeType]
    ATTRIBUTE_TYPE_BOOLEAN: _ClassVar[AttributeType]
    ATTRIBUTE_TYPE_TIMESTAMP: _ClassVar[AttributeType]

class IndexType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INDEX_TYPE_UNSPECIFIED: _ClassVar[IndexType]
    INDEX_TYPE_AUTO: _ClassVar[IndexType]
    INDEX_TYPE_HNSW: _ClassVar[IndexType]

class Quantization(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    QUANTIZATION_UNSPECIFIED: _ClassVar[Quantization]
    QUANTIZATION_I16: _ClassVar[Quantization]
    QUANTIZATION_I8: _ClassVar[Quantization]

class LearningMethod(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LEARNING_METHOD_UNSPECIFIED: _ClassVar[LearningMethod]
    LEARNING_METHOD_NONE: _ClassVar[LearningMethod]
    LEARNING_METHOD_WHITENING: _ClassVar[LearningMethod]
    LEARNING_METHOD_LDA: _ClassVar[LearningMethod]

class CheckVerdict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CHECK_VERDICT_UNSPECIFIED: _ClassVar[CheckVerdict]
    CHECK_VERDICT_PASSED: _ClassVar[CheckVerdict]
    CHECK_VERDICT_MATCHED: _ClassVar[CheckVerdict]
    CHECK_VERDICT_INCOMPLETE: _ClassVar[CheckVerdict]

class WriteEffect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WRITE_EFFECT_UNSPECIFIED: _ClassVar[WriteEffect]
    WRITE_EFFECT_CREATED: _ClassVar[WriteEffect]
    WRITE_EFFECT_UPDATED: _ClassVar[WriteEffect]
    WRITE_EFFECT_UNCHANGED: _ClassVar[WriteEffect]
    WRITE_EFFECT_STALE: _ClassVar[WriteEffect]

class Period(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PERIOD_UNSPECIFIED: _ClassVar[Period]
    PERIOD_DAY: _ClassVar[Period]
    PERIOD_MONTH: _ClassVar[Period]
    PERIOD_YEAR: _ClassVar[Period]

class TextMatchKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TEXT_MATCH_KIND_UNSPECIFIED: _ClassVar[TextMatchKind]
    TEXT_MATCH_KIND_EXACT: _ClassVar[TextMatchKind]
    TEXT_MATCH_KIND_VARIANT: _ClassVar[TextMatchKind]
    TEXT_MATCH_KIND_PREFIX: _ClassVar[TextMatchKind]
    TEXT_MATCH_KIND_TYPO: _ClassVar[TextMatchKind]

class RecoveryState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECOVERY_STATE_UNSPECIFIED: _ClassVar[RecoveryState]
    RECOVERY_STATE_NOT_NEEDED: _ClassVar[RecoveryState]
    RECOVERY_STATE_NEEDED: _ClassVar[RecoveryState]
    RECOVERY_STATE_INTERRUPTED: _ClassVar[RecoveryState]
    RECOVERY_STATE_COMPLETED: _ClassVar[RecoveryState]

class RecoveryAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECOVERY_ACTION_UNSPECIFIED: _ClassVar[RecoveryAction]
    RECOVERY_ACTION_KEEP: _ClassVar[RecoveryAction]
    RECOVERY_ACTION_FORCE_QUORUM: _ClassVar[RecoveryAction]
    RECOVERY_ACTION_RECREATE: _ClassVar[RecoveryAction]

class SlotMovePhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SLOT_MOVE_PHASE_UNSPECIFIED: _ClassVar[SlotMovePhase]
    SLOT_MOVE_PHASE_WAITING: _ClassVar[SlotMovePhase]
    SLOT_MOVE_PHASE_COPYING: _ClassVar[SlotMovePhase]
    SLOT_MOVE_PHASE_SWITCHING: _ClassVar[SlotMovePhase]
    SLOT_MOVE_PHASE_CLEARING: _ClassVar[SlotMovePhase]

class MoveReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MOVE_REASON_UNSPECIFIED: _ClassVar[MoveReason]
    MOVE_REASON_DRAIN: _ClassVar[MoveReason]
    MOVE_REASON_OFFLINE: _ClassVar[MoveReason]
    MOVE_REASON_REPLACED: _ClassVar[MoveReason]
    MOVE_REASON_REBALANCE: _ClassVar[MoveReason]
    MOVE_REASON_REPLICATION: _ClassVar[MoveReason]

class MovePhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MOVE_PHASE_UNSPECIFIED: _ClassVar[MovePhase]
    MOVE_PHASE_WAITING: _ClassVar[MovePhase]
    MOVE_PHASE_COPYING: _ClassVar[MovePhase]
    MOVE_PHASE_SWITCHING: _ClassVar[MovePhase]

class NodeState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_STATE_UNSPECIFIED: _ClassVar[NodeState]
    NODE_STATE_ACTIVE: _ClassVar[NodeState]
    NODE_STATE_DRAINING: _ClassVar[NodeState]
    NODE_STATE_DRAINED: _ClassVar[NodeState]
    NODE_STATE_REPLACED: _ClassVar[NodeState]

class HealthState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HEALTH_STATE_UNSPECIFIED: _ClassVar[HealthState]
    HEALTH_STATE_HEALTHY: _ClassVar[HealthState]
    HEALTH_STATE_DEGRADED: _ClassVar[HealthState]
    HEALTH_STATE_UNAVAILABLE: _ClassVar[HealthState]

class ReplicaRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REPLICA_ROLE_UNSPECIFIED: _ClassVar[ReplicaRole]
    REPLICA_ROLE_LEADER: _ClassVar[ReplicaRole]
    REPLICA_ROLE_FOLLOWER: _ClassVar[ReplicaRole]
    REPLICA_ROLE_CANDIDATE: _ClassVar[ReplicaRole]
    REPLICA_ROLE_LEARNER: _ClassVar[ReplicaRole]

class SyncState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SYNC_STATE_UNSPECIFIED: _ClassVar[SyncState]
    SYNC_STATE_IN_SYNC: _ClassVar[SyncState]
    SYNC_STATE_CATCHING_UP: _ClassVar[SyncState]
    SYNC_STATE_DIVERGED: _ClassVar[SyncState]

class JobKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOB_KIND_UNSPECIFIED: _ClassVar[JobKind]
    JOB_KIND_DELETE_MATCHING: _ClassVar[JobKind]
    JOB_KIND_BACKFILL: _ClassVar[JobKind]
    JOB_KIND_FIND_DUPLICATES: _ClassVar[JobKind]
    JOB_KIND_UPDATE_MATCHING: _ClassVar[JobKind]

class JobState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOB_STATE_UNSPECIFIED: _ClassVar[JobState]
    JOB_STATE_RUNNING: _ClassVar[JobState]
    JOB_STATE_PAUSED: _ClassVar[JobState]
    JOB_STATE_WAITING: _ClassVar[JobState]
    JOB_STATE_DONE: _ClassVar[JobState]
    JOB_STATE_CANCELLED: _ClassVar[JobState]
    JOB_STATE_FAILED: _ClassVar[JobState]
    JOB_STATE_QUEUED: _ClassVar[JobState]

class SkipReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SKIP_REASON_UNSPECIFIED: _ClassVar[SkipReason]
    SKIP_REASON_NO_THUMBNAIL: _ClassVar[SkipReason]
    SKIP_REASON_NO_EMBEDDING: _ClassVar[SkipReason]
    SKIP_REASON_UNUSABLE: _ClassVar[SkipReason]
    SKIP_REASON_NEEDS_CONTENT: _ClassVar[SkipReason]

class Verdict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VERDICT_UNSPECIFIED: _ClassVar[Verdict]
    VERDICT_KEEP: _ClassVar[Verdict]
    VERDICT_REDUNDANT: _ClassVar[Verdict]
    VERDICT_REVIEW: _ClassVar[Verdict]

class ReviewReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REVIEW_REASON_UNSPECIFIED: _ClassVar[ReviewReason]
    REVIEW_REASON_EDITED: _ClassVar[ReviewReason]
    REVIEW_REASON_EXTRA_DATA: _ClassVar[ReviewReason]
    REVIEW_REASON_AMBIGUOUS: _ClassVar[ReviewReason]
    REVIEW_REASON_FINE_DETAIL: _ClassVar[ReviewReason]
    REVIEW_REASON_SAME_FILE: _ClassVar[ReviewReason]
    REVIEW_REASON_LAST_COPY: _ClassVar[ReviewReason]
    REVIEW_REASON_UNKNOWN_LOCATION: _ClassVar[ReviewReason]

class KeepReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KEEP_REASON_UNSPECIFIED: _ClassVar[KeepReason]
    KEEP_REASON_DECIDED: _ClassVar[KeepReason]
    KEEP_REASON_NOT_CROPPED: _ClassVar[KeepReason]
    KEEP_REASON_NOT_EDITED: _ClassVar[KeepReason]
    KEEP_REASON_MORE_PIXELS: _ClassVar[KeepReason]
    KEEP_REASON_FIRST_ID: _ClassVar[KeepReason]
    KEEP_REASON_NOT_UPSCALED: _ClassVar[KeepReason]
    KEEP_REASON_NOT_DAMAGED: _ClassVar[KeepReason]
    KEEP_REASON_NOT_MISSING: _ClassVar[KeepReason]
    KEEP_REASON_MORE_METADATA: _ClassVar[KeepReason]

class Decision(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DECISION_UNSPECIFIED: _ClassVar[Decision]
    DECISION_KEPT: _ClassVar[Decision]
    DECISION_HIDDEN: _ClassVar[Decision]

class EventKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EVENT_KIND_UNSPECIFIED: _ClassVar[EventKind]
    EVENT_KIND_MATCHED: _ClassVar[EventKind]
    EVENT_KIND_DELETED: _ClassVar[EventKind]
    EVENT_KIND_EXPIRED: _ClassVar[EventKind]
    EVENT_KIND_UNMATCHED: _ClassVar[EventKind]
ABSENCE_UNSPECIFIED: Absence
ABSENCE_MISSING: Absence
ABSENCE_EXPIRED: Absence
CONSISTENCY_UNSPECIFIED: Consistency
CONSISTENCY_LINEARIZABLE: Consistency
CONSISTENCY_SESSION: Consistency
CONSISTENCY_ANY: Consistency
FIELD_KIND_UNSPECIFIED: FieldKind
FIELD_KIND_VECTOR: FieldKind
FIELD_KIND_MULTI_VECTOR: FieldKind
FIELD_KIND_NUMBER: FieldKind
FIELD_KIND_KEYWORDS: FieldKind
FIELD_KIND_ATTRIBUTES: FieldKind
FIELD_KIND_BYTES: FieldKind
FIELD_KIND_TEXT: FieldKind
FIELD_STATE_UNSPECIFIED: FieldState
FIELD_STATE_BACKFILLING: FieldState
FIELD_STATE_READY: FieldState
DUPLICATE_KIND_UNSPECIFIED: DuplicateKind
DUPLICATE_KIND_IDENTICAL: DuplicateKind
DUPLICATE_KIND_SAME_IMAGE: DuplicateKind
DUPLICATE_KIND_PART_OF: DuplicateKind
DUPLICATE_KIND_SIMILAR_SHOT: DuplicateKind
DUPLICATE_KIND_RAW_PAIR: DuplicateKind
DIFFERENCE_UNSPECIFIED: Difference
DIFFERENCE_ROTATED: Difference
DIFFERENCE_MIRRORED: Difference
DIFFERENCE_GRAYSCALE: Difference
DIFFERENCE_BRIGHTNESS: Difference
DIFFERENCE_SHARPNESS: Difference
DIFFERENCE_OVERLAY: Difference
DIFFERENCE_COLORS: Difference
DIFFERENCE_CONTENT: Difference
DIFFERENCE_PARTIAL: Difference
ATTRIBUTE_TYPE_UNSPECIFIED: AttributeType
ATTRIBUTE_TYPE_STRING: AttributeType
ATTRIBUTE_TYPE_INTEGER: AttributeType
ATTRIBUTE_TYPE_FLOAT: AttributeType
ATTRIBUTE_TYPE_BOOLEAN: AttributeType
ATTRIBUTE_TYPE_TIMESTAMP: AttributeType
INDEX_TYPE_UNSPECIFIED: IndexType
INDEX_TYPE_AUTO: IndexType
INDEX_TYPE_HNSW: IndexType
QUANTIZATION_UNSPECIFIED: Quantization
QUANTIZATION_I16: Quantization
QUANTIZATION_I8: Quantization
LEARNING_METHOD_UNSPECIFIED: LearningMethod
LEARNING_METHOD_NONE: LearningMethod
LEARNING_METHOD_WHITENING: LearningMethod
LEARNING_METHOD_LDA: LearningMethod
CHECK_VERDICT_UNSPECIFIED: CheckVerdict
CHECK_VERDICT_PASSED: CheckVerdict
CHECK_VERDICT_MATCHED: CheckVerdict
CHECK_VERDICT_INCOMPLETE: CheckVerdict
WRITE_EFFECT_UNSPECIFIED: WriteEffect
WRITE_EFFECT_CREATED: WriteEffect
WRITE_EFFECT_UPDATED: WriteEffect
WRITE_EFFECT_UNCHANGED: WriteEffect
WRITE_EFFECT_STALE: WriteEffect
PERIOD_UNSPECIFIED: Period
PERIOD_DAY: Period
PERIOD_MONTH: Period
PERIOD_YEAR: Period
TEXT_MATCH_KIND_UNSPECIFIED: TextMatchKind
TEXT_MATCH_KIND_EXACT: TextMatchKind
TEXT_MATCH_KIND_VARIANT: TextMatchKind
TEXT_MATCH_KIND_PREFIX: TextMatchKind
TEXT_MATCH_KIND_TYPO: TextMatchKind
RECOVERY_STATE_UNSPECIFIED: RecoveryState
RECOVERY_STATE_NOT_NEEDED: RecoveryState
RECOVERY_STATE_NEEDED: RecoveryState
RECOVERY_STATE_INTERRUPTED: RecoveryState
RECOVERY_STATE_COMPLETED: RecoveryState
RECOVERY_ACTION_UNSPECIFIED: RecoveryAction
RECOVERY_ACTION_KEEP: RecoveryAction
RECOVERY_ACTION_FORCE_QUORUM: RecoveryAction
RECOVERY_ACTION_RECREATE: RecoveryAction
SLOT_MOVE_PHASE_UNSPECIFIED: SlotMovePhase
SLOT_MOVE_PHASE_WAITING: SlotMovePhase
SLOT_MOVE_PHASE_COPYING: SlotMovePhase
SLOT_MOVE_PHASE_SWITCHING: SlotMovePhase
SLOT_MOVE_PHASE_CLEARING: SlotMovePhase
MOVE_REASON_UNSPECIFIED: MoveReason
MOVE_REASON_DRAIN: MoveReason
MOVE_REASON_OFFLINE: MoveReason
MOVE_REASON_REPLACED: MoveReason
MOVE_REASON_REBALANCE: MoveReason
MOVE_REASON_REPLICATION: MoveReason
MOVE_PHASE_UNSPECIFIED: MovePhase
MOVE_PHASE_WAITING: MovePhase
MOVE_PHASE_COPYING: MovePhase
MOVE_PHASE_SWITCHING: MovePhase
NODE_STATE_UNSPECIFIED: NodeState
NODE_STATE_ACTIVE: NodeState
NODE_STATE_DRAINING: NodeState
NODE_STATE_DRAINED: NodeState
NODE_STATE_REPLACED: NodeState
HEALTH_STATE_UNSPECIFIED: HealthState
HEALTH_STATE_HEALTHY: HealthState
HEALTH_STATE_DEGRADED: HealthState
HEALTH_STATE_UNAVAILABLE: HealthState
REPLICA_ROLE_UNSPECIFIED: ReplicaRole
REPLICA_ROLE_LEADER: ReplicaRole
REPLICA_ROLE_FOLLOWER: ReplicaRole
REPLICA_ROLE_CANDIDATE: ReplicaRole
REPLICA_ROLE_LEARNER: ReplicaRole
SYNC_STATE_UNSPECIFIED: SyncState
SYNC_STATE_IN_SYNC: SyncState
SYNC_STATE_CATCHING_UP: SyncState
SYNC_STATE_DIVERGED: SyncState
JOB_KIND_UNSPECIFIED: JobKind
JOB_KIND_DELETE_MATCHING: JobKind
JOB_KIND_BACKFILL: JobKind
JOB_KIND_FIND_DUPLICATES: JobKind
JOB_KIND_UPDATE_MATCHING: JobKind
JOB_STATE_UNSPECIFIED: JobState
JOB_STATE_RUNNING: JobState
JOB_STATE_PAUSED: JobState
JOB_STATE_WAITING: JobState
JOB_STATE_DONE: JobState
JOB_STATE_CANCELLED: JobState
JOB_STATE_FAILED: JobState
JOB_STATE_QUEUED: JobState
SKIP_REASON_UNSPECIFIED: SkipReason
SKIP_REASON_NO_THUMBNAIL: SkipReason
SKIP_REASON_NO_EMBEDDING: SkipReason
SKIP_REASON_UNUSABLE: SkipReason
SKIP_REASON_NEEDS_CONTENT: SkipReason
VERDICT_UNSPECIFIED: Verdict
VERDICT_KEEP: Verdict
VERDICT_REDUNDANT: Verdict
VERDICT_REVIEW: Verdict
REVIEW_REASON_UNSPECIFIED: ReviewReason
REVIEW_REASON_EDITED: ReviewReason
REVIEW_REASON_EXTRA_DATA: ReviewReason
REVIEW_REASON_AMBIGUOUS: ReviewReason
REVIEW_REASON_FINE_DETAIL: ReviewReason
REVIEW_REASON_SAME_FILE: ReviewReason
REVIEW_REASON_LAST_COPY: ReviewReason
REVIEW_REASON_UNKNOWN_LOCATION: ReviewReason
KEEP_REASON_UNSPECIFIED: KeepReason
KEEP_REASON_DECIDED: KeepReason
KEEP_REASON_NOT_CROPPED: KeepReason
KEEP_REASON_NOT_EDITED: KeepReason
KEEP_REASON_MORE_PIXELS: KeepReason
KEEP_REASON_FIRST_ID: KeepReason
KEEP_REASON_NOT_UPSCALED: KeepReason
KEEP_REASON_NOT_DAMAGED: KeepReason
KEEP_REASON_NOT_MISSING: KeepReason
KEEP_REASON_MORE_METADATA: KeepReason
DECISION_UNSPECIFIED: Decision
DECISION_KEPT: Decision
DECISION_HIDDEN: Decision
EVENT_KIND_UNSPECIFIED: EventKind
EVENT_KIND_MATCHED: EventKind
EVENT_KIND_DELETED: EventKind
EVENT_KIND_EXPIRED: EventKind
EVENT_KIND_UNMATCHED: EventKind

class Embedding(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, values: _Optional[_Iterable[float]] = ...) -> None: ...

class BoundingBox(_message.Message):
    __slots__ = ("left", "top", "width", "height")
    LEFT_FIELD_NUMBER: _ClassVar[int]
    TOP_FIELD_NUMBER: _ClassVar[int]
    WIDTH_FIELD_NUMBER: _ClassVar[int]
    HEIGHT_FIELD_NUMBER: _ClassVar[int]
    left: float
    top: float
    width: float
    height: float
    def __init__(self, left: _Optional[float] = ..., top: _Optional[float] = ..., width: _Optional[float] = ..., height: _Optional[float] = ...) -> None: ...

class AttributeValue(_message.Message):
    __slots__ = ("string_value", "integer_value", "float_value", "bool_value", "timestamp_value", "string_list_value", "number_list_value")
    STRING_VALUE_FIELD_NUMBER: _ClassVar[int]
    INTEGER_VALUE_FIELD_NUMBER: _ClassVar[int]
    FLOAT_VALUE_FIELD_NUMBER: _ClassVar[int]
    BOOL_VALUE_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_VALUE_FIELD_NUMBER: _ClassVar[int]
    STRING_LIST_VALUE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_LIST_VALUE_FIELD_NUMBER: _ClassVar[int]
    string_value: str
    integer_value: int
    float_value: float
    bool_value: bool
    timestamp_value: _timestamp_pb2.Timestamp
    string_list_value: StringList
    number_list_value: NumberList
    def __init__(self, string_value: _Optional[str] = ..., integer_value: _Optional[int] = ..., float_value: _Optional[float] = ..., bool_value: bool = ..., timestamp_value: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., string_list_value: _Optional[_Union[StringList, _Mapping]] = ..., number_list_value: _Optional[_Union[NumberList, _Mapping]] = ...) -> None: ...

class NumberList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, values: _Optional[_Iterable[float]] = ...) -> None: ...

class StringList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, values: _Optional[_Iterable[str]] = ...) -> None: ...

class Image(_message.Message):
    __slots__ = ("id", "attributes", "content_digest", "embeddings", "thumbnail", "create_time", "etag", "fields", "needs_content", "file_attributes", "rename_token", "lines", "external_version", "objects", "absence")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class EmbeddingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: Embedding
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[Embedding, _Mapping]] = ...) -> None: ...
    class FieldsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class FileAttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    CONTENT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    EMBEDDINGS_FIELD_NUMBER: _ClassVar[int]
    THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    NEEDS_CONTENT_FIELD_NUMBER: _ClassVar[int]
    FILE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    RENAME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_VERSION_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    ABSENCE_FIELD_NUMBER: _ClassVar[int]
    id: str
    attributes: _containers.MessageMap[str, AttributeValue]
    content_digest: bytes
    embeddings: _containers.MessageMap[str, Embedding]
    thumbnail: bytes
    create_time: _timestamp_pb2.Timestamp
    etag: str
    fields: _containers.MessageMap[str, AttributeValue]
    needs_content: bool
    file_attributes: _containers.MessageMap[str, AttributeValue]
    rename_token: bytes
    lines: _containers.RepeatedCompositeFieldContainer[TextLine]
    external_version: int
    objects: _containers.RepeatedCompositeFieldContainer[DetectedObject]
    absence: Absence
    def __init__(self, id: _Optional[str] = ..., attributes: _Optional[_Mapping[str, AttributeValue]] = ..., content_digest: _Optional[bytes] = ..., embeddings: _Optional[_Mapping[str, Embedding]] = ..., thumbnail: _Optional[bytes] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., etag: _Optional[str] = ..., fields: _Optional[_Mapping[str, AttributeValue]] = ..., needs_content: bool = ..., file_attributes: _Optional[_Mapping[str, AttributeValue]] = ..., rename_token: _Optional[bytes] = ..., lines: _Optional[_Iterable[_Union[TextLine, _Mapping]]] = ..., external_version: _Optional[int] = ..., objects: _Optional[_Iterable[_Union[DetectedObject, _Mapping]]] = ..., absence: _Optional[_Union[Absence, str]] = ...) -> None: ...

class DetectedObject(_message.Message):
    __slots__ = ("label", "score", "box")
    LABEL_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    label: str
    score: float
    box: BoundingBox
    def __init__(self, label: _Optional[str] = ..., score: _Optional[float] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ...) -> None: ...

class TextLine(_message.Message):
    __slots__ = ("text", "box")
    TEXT_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    text: str
    box: BoundingBox
    def __init__(self, text: _Optional[str] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ...) -> None: ...

class SessionToken(_message.Message):
    __slots__ = ("value",)
    VALUE_FIELD_NUMBER: _ClassVar[int]
    value: bytes
    def __init__(self, value: _Optional[bytes] = ...) -> None: ...

class Status(_message.Message):
    __slots__ = ("code", "message", "details")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    code: int
    message: str
    details: _containers.RepeatedCompositeFieldContainer[_any_pb2.Any]
    def __init__(self, code: _Optional[int] = ..., message: _Optional[str] = ..., details: _Optional[_Iterable[_Union[_any_pb2.Any, _Mapping]]] = ...) -> None: ...

class Coverage(_message.Message):
    __slots__ = ("total_groups", "successful_groups", "failures")
    TOTAL_GROUPS_FIELD_NUMBER: _ClassVar[int]
    SUCCESSFUL_GROUPS_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    total_groups: int
    successful_groups: int
    failures: _containers.RepeatedCompositeFieldContainer[GroupFailure]
    def __init__(self, total_groups: _Optional[int] = ..., successful_groups: _Optional[int] = ..., failures: _Optional[_Iterable[_Union[GroupFailure, _Mapping]]] = ...) -> None: ...

class GroupFailure(_message.Message):
    __slots__ = ("group_id", "code", "message")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    code: int
    message: str
    def __init__(self, group_id: _Optional[int] = ..., code: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class Filter(_message.Message):
    __slots__ = ("equals", "range", "exists", "all_of", "any_of", "text", "within", "ids", "has_words", "begins_with", "parameters", "list_parameters")
    class ParametersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class ListParametersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: ValueList
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[ValueList, _Mapping]] = ...) -> None: ...
    EQUALS_FIELD_NUMBER: _ClassVar[int]
    IN_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    EXISTS_FIELD_NUMBER: _ClassVar[int]
    ALL_OF_FIELD_NUMBER: _ClassVar[int]
    ANY_OF_FIELD_NUMBER: _ClassVar[int]
    NOT_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    WITHIN_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    HAS_WORDS_FIELD_NUMBER: _ClassVar[int]
    BEGINS_WITH_FIELD_NUMBER: _ClassVar[int]
    PARAMETERS_FIELD_NUMBER: _ClassVar[int]
    LIST_PARAMETERS_FIELD_NUMBER: _ClassVar[int]
    equals: EqualsCondition
    range: RangeCondition
    exists: ExistsCondition
    all_of: FilterList
    any_of: FilterList
    text: str
    within: WithinCondition
    ids: IdCondition
    has_words: TextCondition
    begins_with: TextCondition
    parameters: _containers.MessageMap[str, AttributeValue]
    list_parameters: _containers.MessageMap[str, ValueList]
    def __init__(self, equals: _Optional[_Union[EqualsCondition, _Mapping]] = ..., range: _Optional[_Union[RangeCondition, _Mapping]] = ..., exists: _Optional[_Union[ExistsCondition, _Mapping]] = ..., all_of: _Optional[_Union[FilterList, _Mapping]] = ..., any_of: _Optional[_Union[FilterList, _Mapping]] = ..., text: _Optional[str] = ..., within: _Optional[_Union[WithinCondition, _Mapping]] = ..., ids: _Optional[_Union[IdCondition, _Mapping]] = ..., has_words: _Optional[_Union[TextCondition, _Mapping]] = ..., begins_with: _Optional[_Union[TextCondition, _Mapping]] = ..., parameters: _Optional[_Mapping[str, AttributeValue]] = ..., list_parameters: _Optional[_Mapping[str, ValueList]] = ..., **kwargs) -> None: ...

class ValueList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedCompositeFieldContainer[AttributeValue]
    def __init__(self, values: _Optional[_Iterable[_Union[AttributeValue, _Mapping]]] = ...) -> None: ...

class IdCondition(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ids: _Optional[_Iterable[str]] = ...) -> None: ...

class TextCondition(_message.Message):
    __slots__ = ("attribute", "text")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    text: str
    def __init__(self, attribute: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class FilterList(_message.Message):
    __slots__ = ("filters",)
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    filters: _containers.RepeatedCompositeFieldContainer[Filter]
    def __init__(self, filters: _Optional[_Iterable[_Union[Filter, _Mapping]]] = ...) -> None: ...

class EqualsCondition(_message.Message):
    __slots__ = ("attribute", "value")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    value: AttributeValue
    def __init__(self, attribute: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...

class InCondition(_message.Message):
    __slots__ = ("attribute", "values")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    values: _containers.RepeatedCompositeFieldContainer[AttributeValue]
    def __init__(self, attribute: _Optional[str] = ..., values: _Optional[_Iterable[_Union[AttributeValue, _Mapping]]] = ...) -> None: ...

class RangeCondition(_message.Message):
    __slots__ = ("attribute", "greater_than", "at_least", "less_than", "at_most")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    GREATER_THAN_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    LESS_THAN_FIELD_NUMBER: _ClassVar[int]
    AT_MOST_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    greater_than: AttributeValue
    at_least: AttributeValue
    less_than: AttributeValue
    at_most: AttributeValue
    def __init__(self, attribute: _Optional[str] = ..., greater_than: _Optional[_Union[AttributeValue, _Mapping]] = ..., at_least: _Optional[_Union[AttributeValue, _Mapping]] = ..., less_than: _Optional[_Union[AttributeValue, _Mapping]] = ..., at_most: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...

class ExistsCondition(_message.Message):
    __slots__ = ("attribute",)
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    def __init__(self, attribute: _Optional[str] = ...) -> None: ...

class WithinCondition(_message.Message):
    __slots__ = ("attribute", "latitude", "longitude", "meters")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    LATITUDE_FIELD_NUMBER: _ClassVar[int]
    LONGITUDE_FIELD_NUMBER: _ClassVar[int]
    METERS_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    latitude: float
    longitude: float
    meters: float
    def __init__(self, attribute: _Optional[str] = ..., latitude: _Optional[float] = ..., longitude: _Optional[float] = ..., meters: _Optional[float] = ...) -> None: ...

class Boost(_message.Message):
    __slots__ = ("weight", "filter", "value", "time_decay", "value_decay")
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    TIME_DECAY_FIELD_NUMBER: _ClassVar[int]
    VALUE_DECAY_FIELD_NUMBER: _ClassVar[int]
    weight: float
    filter: Filter
    value: ValueBoost
    time_decay: TimeDecay
    value_decay: ValueDecay
    def __init__(self, weight: _Optional[float] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., value: _Optional[_Union[ValueBoost, _Mapping]] = ..., time_decay: _Optional[_Union[TimeDecay, _Mapping]] = ..., value_decay: _Optional[_Union[ValueDecay, _Mapping]] = ...) -> None: ...

class ValueBoost(_message.Message):
    __slots__ = ("attribute", "min", "max", "logarithmic")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    LOGARITHMIC_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    min: float
    max: float
    logarithmic: bool
    def __init__(self, attribute: _Optional[str] = ..., min: _Optional[float] = ..., max: _Optional[float] = ..., logarithmic: bool = ...) -> None: ...

class TimeDecay(_message.Message):
    __slots__ = ("attribute", "half_life", "origin")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    HALF_LIFE_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    half_life: _duration_pb2.Duration
    origin: _timestamp_pb2.Timestamp
    def __init__(self, attribute: _Optional[str] = ..., half_life: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., origin: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class ValueDecay(_message.Message):
    __slots__ = ("attribute", "half_distance", "origin")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    HALF_DISTANCE_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    half_distance: float
    origin: float
    def __init__(self, attribute: _Optional[str] = ..., half_distance: _Optional[float] = ..., origin: _Optional[float] = ...) -> None: ...

class Facet(_message.Message):
    __slots__ = ("attribute", "max_values", "boundaries")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUES_FIELD_NUMBER: _ClassVar[int]
    BOUNDARIES_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    max_values: int
    boundaries: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, attribute: _Optional[str] = ..., max_values: _Optional[int] = ..., boundaries: _Optional[_Iterable[float]] = ...) -> None: ...

class FacetCounts(_message.Message):
    __slots__ = ("attribute", "values", "ranges", "truncated", "min", "max")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    values: _containers.RepeatedCompositeFieldContainer[FacetValue]
    ranges: _containers.RepeatedCompositeFieldContainer[FacetRange]
    truncated: bool
    min: float
    max: float
    def __init__(self, attribute: _Optional[str] = ..., values: _Optional[_Iterable[_Union[FacetValue, _Mapping]]] = ..., ranges: _Optional[_Iterable[_Union[FacetRange, _Mapping]]] = ..., truncated: bool = ..., min: _Optional[float] = ..., max: _Optional[float] = ...) -> None: ...

class FacetValue(_message.Message):
    __slots__ = ("value", "count")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    value: AttributeValue
    count: int
    def __init__(self, value: _Optional[_Union[AttributeValue, _Mapping]] = ..., count: _Optional[int] = ...) -> None: ...

class FacetRange(_message.Message):
    __slots__ = ("at_least", "less_than", "count")
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    LESS_THAN_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    at_least: float
    less_than: float
    count: int
    def __init__(self, at_least: _Optional[float] = ..., less_than: _Optional[float] = ..., count: _Optional[int] = ...) -> None: ...

class Total(_message.Message):
    __slots__ = ("count", "capped")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    CAPPED_FIELD_NUMBER: _ClassVar[int]
    count: int
    capped: bool
    def __init__(self, count: _Optional[int] = ..., capped: bool = ...) -> None: ...

class Explanation(_message.Message):
    __slots__ = ("semantic", "keywords", "boosts", "terms")
    SEMANTIC_FIELD_NUMBER: _ClassVar[int]
    KEYWORDS_FIELD_NUMBER: _ClassVar[int]
    BOOSTS_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    semantic: float
    keywords: float
    boosts: _containers.RepeatedScalarFieldContainer[float]
    terms: _containers.RepeatedCompositeFieldContainer[TermScore]
    def __init__(self, semantic: _Optional[float] = ..., keywords: _Optional[float] = ..., boosts: _Optional[_Iterable[float]] = ..., terms: _Optional[_Iterable[_Union[TermScore, _Mapping]]] = ...) -> None: ...

class TermScore(_message.Message):
    __slots__ = ("term", "attribute", "document_frequency", "idf", "score")
    TERM_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    DOCUMENT_FREQUENCY_FIELD_NUMBER: _ClassVar[int]
    IDF_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    term: str
    attribute: str
    document_frequency: int
    idf: float
    score: float
    def __init__(self, term: _Optional[str] = ..., attribute: _Optional[str] = ..., document_frequency: _Optional[int] = ..., idf: _Optional[float] = ..., score: _Optional[float] = ...) -> None: ...

class SearchStep(_message.Message):
    __slots__ = ("name", "duration", "counters")
    class CountersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    DURATION_FIELD_NUMBER: _ClassVar[int]
    COUNTERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    duration: _duration_pb2.Duration
    counters: _containers.ScalarMap[str, int]
    def __init__(self, name: _Optional[str] = ..., duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., counters: _Optional[_Mapping[str, int]] = ...) -> None: ...

class Field(_message.Message):
    __slots__ = ("name", "id", "kind", "source", "input", "model", "vector_space", "background", "state", "image_count", "attributes", "projection", "ocr", "tags", "map", "mislabeled", "query_sample", "objects", "regions")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VECTOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    BACKGROUND_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    PROJECTION_FIELD_NUMBER: _ClassVar[int]
    OCR_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    MAP_FIELD_NUMBER: _ClassVar[int]
    MISLABELED_FIELD_NUMBER: _ClassVar[int]
    QUERY_SAMPLE_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    REGIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    id: int
    kind: FieldKind
    source: str
    input: str
    model: str
    vector_space: VectorSpace
    background: bool
    state: FieldState
    image_count: int
    attributes: _containers.RepeatedScalarFieldContainer[str]
    projection: ProjectionSettings
    ocr: OcrSettings
    tags: TagSettings
    map: MapSettings
    mislabeled: MislabeledSettings
    query_sample: Weights
    objects: ObjectSettings
    regions: RegionSettings
    def __init__(self, name: _Optional[str] = ..., id: _Optional[int] = ..., kind: _Optional[_Union[FieldKind, str]] = ..., source: _Optional[str] = ..., input: _Optional[str] = ..., model: _Optional[str] = ..., vector_space: _Optional[_Union[VectorSpace, _Mapping]] = ..., background: bool = ..., state: _Optional[_Union[FieldState, str]] = ..., image_count: _Optional[int] = ..., attributes: _Optional[_Iterable[str]] = ..., projection: _Optional[_Union[ProjectionSettings, _Mapping]] = ..., ocr: _Optional[_Union[OcrSettings, _Mapping]] = ..., tags: _Optional[_Union[TagSettings, _Mapping]] = ..., map: _Optional[_Union[MapSettings, _Mapping]] = ..., mislabeled: _Optional[_Union[MislabeledSettings, _Mapping]] = ..., query_sample: _Optional[_Union[Weights, _Mapping]] = ..., objects: _Optional[_Union[ObjectSettings, _Mapping]] = ..., regions: _Optional[_Union[RegionSettings, _Mapping]] = ...) -> None: ...

class VectorSpace(_message.Message):
    __slots__ = ("id", "dimension")
    ID_FIELD_NUMBER: _ClassVar[int]
    DIMENSION_FIELD_NUMBER: _ClassVar[int]
    id: str
    dimension: int
    def __init__(self, id: _Optional[str] = ..., dimension: _Optional[int] = ...) -> None: ...

class ProjectionSettings(_message.Message):
    __slots__ = ("weights", "unrelated_score", "match_threshold")
    WEIGHTS_FIELD_NUMBER: _ClassVar[int]
    UNRELATED_SCORE_FIELD_NUMBER: _ClassVar[int]
    MATCH_THRESHOLD_FIELD_NUMBER: _ClassVar[int]
    weights: Weights
    unrelated_score: float
    match_threshold: float
    def __init__(self, weights: _Optional[_Union[Weights, _Mapping]] = ..., unrelated_score: _Optional[float] = ..., match_threshold: _Optional[float] = ...) -> None: ...

class OcrSettings(_message.Message):
    __slots__ = ("prefilter",)
    PREFILTER_FIELD_NUMBER: _ClassVar[int]
    prefilter: bool
    def __init__(self, prefilter: bool = ...) -> None: ...

class ObjectSettings(_message.Message):
    __slots__ = ("labels", "min_score")
    LABELS_FIELD_NUMBER: _ClassVar[int]
    MIN_SCORE_FIELD_NUMBER: _ClassVar[int]
    labels: _containers.RepeatedScalarFieldContainer[str]
    min_score: float
    def __init__(self, labels: _Optional[_Iterable[str]] = ..., min_score: _Optional[float] = ...) -> None: ...

class RegionSettings(_message.Message):
    __slots__ = ("objects_field",)
    OBJECTS_FIELD_FIELD_NUMBER: _ClassVar[int]
    objects_field: str
    def __init__(self, objects_field: _Optional[str] = ...) -> None: ...

class TagSettings(_message.Message):
    __slots__ = ("names", "embeddings", "min_score")
    NAMES_FIELD_NUMBER: _ClassVar[int]
    EMBEDDINGS_FIELD_NUMBER: _ClassVar[int]
    MIN_SCORE_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    embeddings: Weights
    min_score: float
    def __init__(self, names: _Optional[_Iterable[str]] = ..., embeddings: _Optional[_Union[Weights, _Mapping]] = ..., min_score: _Optional[float] = ...) -> None: ...

class MapSettings(_message.Message):
    __slots__ = ("cluster_names", "layout", "is_supplied")
    CLUSTER_NAMES_FIELD_NUMBER: _ClassVar[int]
    LAYOUT_FIELD_NUMBER: _ClassVar[int]
    IS_SUPPLIED_FIELD_NUMBER: _ClassVar[int]
    cluster_names: _containers.RepeatedScalarFieldContainer[str]
    layout: Weights
    is_supplied: bool
    def __init__(self, cluster_names: _Optional[_Iterable[str]] = ..., layout: _Optional[_Union[Weights, _Mapping]] = ..., is_supplied: bool = ...) -> None: ...

class MislabeledSettings(_message.Message):
    __slots__ = ("label_attribute",)
    LABEL_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    label_attribute: str
    def __init__(self, label_attribute: _Optional[str] = ...) -> None: ...

class Weights(_message.Message):
    __slots__ = ("data", "digest", "size_bytes")
    DATA_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    digest: bytes
    size_bytes: int
    def __init__(self, data: _Optional[bytes] = ..., digest: _Optional[bytes] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class EmbeddingsValue(_message.Message):
    __slots__ = ("whole", "parts", "is_quantized")
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    IS_QUANTIZED_FIELD_NUMBER: _ClassVar[int]
    whole: bytes
    parts: _containers.RepeatedCompositeFieldContainer[PartEmbedding]
    is_quantized: bool
    def __init__(self, whole: _Optional[bytes] = ..., parts: _Optional[_Iterable[_Union[PartEmbedding, _Mapping]]] = ..., is_quantized: bool = ...) -> None: ...

class PartEmbedding(_message.Message):
    __slots__ = ("box", "values")
    BOX_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    box: BoundingBox
    values: bytes
    def __init__(self, box: _Optional[_Union[BoundingBox, _Mapping]] = ..., values: _Optional[bytes] = ...) -> None: ...

class AttributesValue(_message.Message):
    __slots__ = ("attributes", "payload")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    attributes: _containers.MessageMap[str, AttributeValue]
    payload: bytes
    def __init__(self, attributes: _Optional[_Mapping[str, AttributeValue]] = ..., payload: _Optional[bytes] = ...) -> None: ...

class ObjectsPayload(_message.Message):
    __slots__ = ("objects",)
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    objects: _containers.RepeatedCompositeFieldContainer[DetectedObject]
    def __init__(self, objects: _Optional[_Iterable[_Union[DetectedObject, _Mapping]]] = ...) -> None: ...

class TextValue(_message.Message):
    __slots__ = ("text", "boxes", "truncated", "illegible")
    TEXT_FIELD_NUMBER: _ClassVar[int]
    BOXES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    ILLEGIBLE_FIELD_NUMBER: _ClassVar[int]
    text: str
    boxes: _containers.RepeatedCompositeFieldContainer[BoundingBox]
    truncated: bool
    illegible: bool
    def __init__(self, text: _Optional[str] = ..., boxes: _Optional[_Iterable[_Union[BoundingBox, _Mapping]]] = ..., truncated: bool = ..., illegible: bool = ...) -> None: ...

class Duplicate(_message.Message):
    __slots__ = ("id", "relation", "score")
    ID_FIELD_NUMBER: _ClassVar[int]
    RELATION_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    id: str
    relation: Relation
    score: float
    def __init__(self, id: _Optional[str] = ..., relation: _Optional[_Union[Relation, _Mapping]] = ..., score: _Optional[float] = ...) -> None: ...

class Relation(_message.Message):
    __slots__ = ("kind", "is_whole", "box", "transform", "differences", "is_edited", "other_is_edited")
    KIND_FIELD_NUMBER: _ClassVar[int]
    IS_WHOLE_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    TRANSFORM_FIELD_NUMBER: _ClassVar[int]
    DIFFERENCES_FIELD_NUMBER: _ClassVar[int]
    IS_EDITED_FIELD_NUMBER: _ClassVar[int]
    OTHER_IS_EDITED_FIELD_NUMBER: _ClassVar[int]
    kind: DuplicateKind
    is_whole: bool
    box: BoundingBox
    transform: _containers.RepeatedScalarFieldContainer[float]
    differences: _containers.RepeatedScalarFieldContainer[Difference]
    is_edited: bool
    other_is_edited: bool
    def __init__(self, kind: _Optional[_Union[DuplicateKind, str]] = ..., is_whole: bool = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., transform: _Optional[_Iterable[float]] = ..., differences: _Optional[_Iterable[_Union[Difference, str]]] = ..., is_edited: bool = ..., other_is_edited: bool = ...) -> None: ...

class Collection(_message.Message):
    __slots__ = ("name", "uid", "vector_space", "create_time", "image_count", "quantization", "without_thumbnails", "image_url", "expiry_attribute", "digest", "thumbnail_bytes", "fields", "default_field", "keep_gps", "memory_bytes", "embedding_field", "tenant", "text_attributes", "target_recall", "recalls", "index", "languages", "synonyms", "attribute_types", "tombstone_retention", "namespaced", "restore")
    class RecallsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: float
        def __init__(self, key: _Optional[str] = ..., value: _Optional[float] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    VECTOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    QUANTIZATION_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_THUMBNAILS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_URL_FIELD_NUMBER: _ClassVar[int]
    EXPIRY_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    THUMBNAIL_BYTES_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_FIELD_FIELD_NUMBER: _ClassVar[int]
    KEEP_GPS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    EMBEDDING_FIELD_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    TEXT_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TARGET_RECALL_FIELD_NUMBER: _ClassVar[int]
    RECALLS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LANGUAGES_FIELD_NUMBER: _ClassVar[int]
    SYNONYMS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_TYPES_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_RETENTION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACED_FIELD_NUMBER: _ClassVar[int]
    RESTORE_FIELD_NUMBER: _ClassVar[int]
    name: str
    uid: int
    vector_space: VectorSpace
    create_time: _timestamp_pb2.Timestamp
    image_count: int
    quantization: Quantization
    without_thumbnails: bool
    image_url: str
    expiry_attribute: str
    digest: bytes
    thumbnail_bytes: int
    fields: _containers.RepeatedCompositeFieldContainer[Field]
    default_field: str
    keep_gps: bool
    memory_bytes: int
    embedding_field: str
    tenant: str
    text_attributes: _containers.RepeatedScalarFieldContainer[str]
    target_recall: float
    recalls: _containers.ScalarMap[str, float]
    index: IndexType
    languages: _containers.RepeatedScalarFieldContainer[str]
    synonyms: _containers.RepeatedScalarFieldContainer[str]
    attribute_types: _containers.RepeatedCompositeFieldContainer[AttributeDeclaration]
    tombstone_retention: _duration_pb2.Duration
    namespaced: bool
    restore: RestoreStatus
    def __init__(self, name: _Optional[str] = ..., uid: _Optional[int] = ..., vector_space: _Optional[_Union[VectorSpace, _Mapping]] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., image_count: _Optional[int] = ..., quantization: _Optional[_Union[Quantization, str]] = ..., without_thumbnails: bool = ..., image_url: _Optional[str] = ..., expiry_attribute: _Optional[str] = ..., digest: _Optional[bytes] = ..., thumbnail_bytes: _Optional[int] = ..., fields: _Optional[_Iterable[_Union[Field, _Mapping]]] = ..., default_field: _Optional[str] = ..., keep_gps: bool = ..., memory_bytes: _Optional[int] = ..., embedding_field: _Optional[str] = ..., tenant: _Optional[str] = ..., text_attributes: _Optional[_Iterable[str]] = ..., target_recall: _Optional[float] = ..., recalls: _Optional[_Mapping[str, float]] = ..., index: _Optional[_Union[IndexType, str]] = ..., languages: _Optional[_Iterable[str]] = ..., synonyms: _Optional[_Iterable[str]] = ..., attribute_types: _Optional[_Iterable[_Union[AttributeDeclaration, _Mapping]]] = ..., tombstone_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., namespaced: bool = ..., restore: _Optional[_Union[RestoreStatus, _Mapping]] = ...) -> None: ...

class RestoreStatus(_message.Message):
    __slots__ = ("backup_id", "is_finished")
    BACKUP_ID_FIELD_NUMBER: _ClassVar[int]
    IS_FINISHED_FIELD_NUMBER: _ClassVar[int]
    backup_id: str
    is_finished: bool
    def __init__(self, backup_id: _Optional[str] = ..., is_finished: bool = ...) -> None: ...

class AttributeDeclaration(_message.Message):
    __slots__ = ("attribute", "type")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    type: AttributeType
    def __init__(self, attribute: _Optional[str] = ..., type: _Optional[_Union[AttributeType, str]] = ...) -> None: ...

class CreateCollectionRequest(_message.Message):
    __slots__ = ("collection", "vector_space", "request_id", "quantization", "without_thumbnails", "image_url", "expiry_attribute", "fields", "keep_gps", "tenant", "text_attributes", "target_recall", "index", "languages", "synonyms", "attribute_types", "tombstone_retention", "namespaced")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    VECTOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    QUANTIZATION_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_THUMBNAILS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_URL_FIELD_NUMBER: _ClassVar[int]
    EXPIRY_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    KEEP_GPS_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    TEXT_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TARGET_RECALL_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LANGUAGES_FIELD_NUMBER: _ClassVar[int]
    SYNONYMS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_TYPES_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_RETENTION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACED_FIELD_NUMBER: _ClassVar[int]
    collection: str
    vector_space: VectorSpace
    request_id: str
    quantization: Quantization
    without_thumbnails: bool
    image_url: str
    expiry_attribute: str
    fields: _containers.RepeatedCompositeFieldContainer[Field]
    keep_gps: bool
    tenant: str
    text_attributes: _containers.RepeatedScalarFieldContainer[str]
    target_recall: float
    index: IndexType
    languages: _containers.RepeatedScalarFieldContainer[str]
    synonyms: _containers.RepeatedScalarFieldContainer[str]
    attribute_types: _containers.RepeatedCompositeFieldContainer[AttributeDeclaration]
    tombstone_retention: _duration_pb2.Duration
    namespaced: bool
    def __init__(self, collection: _Optional[str] = ..., vector_space: _Optional[_Union[VectorSpace, _Mapping]] = ..., request_id: _Optional[str] = ..., quantization: _Optional[_Union[Quantization, str]] = ..., without_thumbnails: bool = ..., image_url: _Optional[str] = ..., expiry_attribute: _Optional[str] = ..., fields: _Optional[_Iterable[_Union[Field, _Mapping]]] = ..., keep_gps: bool = ..., tenant: _Optional[str] = ..., text_attributes: _Optional[_Iterable[str]] = ..., target_recall: _Optional[float] = ..., index: _Optional[_Union[IndexType, str]] = ..., languages: _Optional[_Iterable[str]] = ..., synonyms: _Optional[_Iterable[str]] = ..., attribute_types: _Optional[_Iterable[_Union[AttributeDeclaration, _Mapping]]] = ..., tombstone_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., namespaced: bool = ...) -> None: ...

class CreateCollectionResponse(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: Collection
    def __init__(self, collection: _Optional[_Union[Collection, _Mapping]] = ...) -> None: ...

class GetCollectionRequest(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: str
    def __init__(self, collection: _Optional[str] = ...) -> None: ...

class GetCollectionResponse(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: Collection
    def __init__(self, collection: _Optional[_Union[Collection, _Mapping]] = ...) -> None: ...

class ListCollectionsRequest(_message.Message):
    __slots__ = ("page_size", "page_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListCollectionsResponse(_message.Message):
    __slots__ = ("collections", "next_page_token")
    COLLECTIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    collections: _containers.RepeatedCompositeFieldContainer[Collection]
    next_page_token: str
    def __init__(self, collections: _Optional[_Iterable[_Union[Collection, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class DeleteCollectionRequest(_message.Message):
    __slots__ = ("collection", "request_id", "purge")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    PURGE_FIELD_NUMBER: _ClassVar[int]
    collection: str
    request_id: str
    purge: bool
    def __init__(self, collection: _Optional[str] = ..., request_id: _Optional[str] = ..., purge: bool = ...) -> None: ...

class DeleteCollectionResponse(_message.Message):
    __slots__ = ("uid", "purge_time")
    UID_FIELD_NUMBER: _ClassVar[int]
    PURGE_TIME_FIELD_NUMBER: _ClassVar[int]
    uid: int
    purge_time: _timestamp_pb2.Timestamp
    def __init__(self, uid: _Optional[int] = ..., purge_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class DeletedCollection(_message.Message):
    __slots__ = ("name", "uid", "tenant", "delete_time", "purge_time", "image_count", "memory_bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    DELETE_TIME_FIELD_NUMBER: _ClassVar[int]
    PURGE_TIME_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    uid: int
    tenant: str
    delete_time: _timestamp_pb2.Timestamp
    purge_time: _timestamp_pb2.Timestamp
    image_count: int
    memory_bytes: int
    def __init__(self, name: _Optional[str] = ..., uid: _Optional[int] = ..., tenant: _Optional[str] = ..., delete_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., purge_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., image_count: _Optional[int] = ..., memory_bytes: _Optional[int] = ...) -> None: ...

class ListDeletedCollectionsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListDeletedCollectionsResponse(_message.Message):
    __slots__ = ("collections",)
    COLLECTIONS_FIELD_NUMBER: _ClassVar[int]
    collections: _containers.RepeatedCompositeFieldContainer[DeletedCollection]
    def __init__(self, collections: _Optional[_Iterable[_Union[DeletedCollection, _Mapping]]] = ...) -> None: ...

class UndeleteCollectionRequest(_message.Message):
    __slots__ = ("collection", "uid", "new_name", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    NEW_NAME_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    uid: int
    new_name: str
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., uid: _Optional[int] = ..., new_name: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class UndeleteCollectionResponse(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: Collection
    def __init__(self, collection: _Optional[_Union[Collection, _Mapping]] = ...) -> None: ...

class PurgeCollectionRequest(_message.Message):
    __slots__ = ("collection", "uid", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    uid: int
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., uid: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class PurgeCollectionResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UpdateCollectionRequest(_message.Message):
    __slots__ = ("collection", "expiry_attribute", "image_url", "request_id", "default_field", "keep_gps", "tenant", "text_attributes", "clear_text_attributes", "target_recall", "languages", "synonyms", "clear_synonyms", "attribute_types", "clear_attribute_types", "tombstone_retention", "namespaced")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    EXPIRY_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_URL_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_FIELD_FIELD_NUMBER: _ClassVar[int]
    KEEP_GPS_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    TEXT_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    CLEAR_TEXT_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TARGET_RECALL_FIELD_NUMBER: _ClassVar[int]
    LANGUAGES_FIELD_NUMBER: _ClassVar[int]
    SYNONYMS_FIELD_NUMBER: _ClassVar[int]
    CLEAR_SYNONYMS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_TYPES_FIELD_NUMBER: _ClassVar[int]
    CLEAR_ATTRIBUTE_TYPES_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_RETENTION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACED_FIELD_NUMBER: _ClassVar[int]
    collection: str
    expiry_attribute: str
    image_url: str
    request_id: str
    default_field: str
    keep_gps: bool
    tenant: str
    text_attributes: _containers.RepeatedScalarFieldContainer[str]
    clear_text_attributes: bool
    target_recall: float
    languages: _containers.RepeatedScalarFieldContainer[str]
    synonyms: _containers.RepeatedScalarFieldContainer[str]
    clear_synonyms: bool
    attribute_types: _containers.RepeatedCompositeFieldContainer[AttributeDeclaration]
    clear_attribute_types: bool
    tombstone_retention: _duration_pb2.Duration
    namespaced: bool
    def __init__(self, collection: _Optional[str] = ..., expiry_attribute: _Optional[str] = ..., image_url: _Optional[str] = ..., request_id: _Optional[str] = ..., default_field: _Optional[str] = ..., keep_gps: bool = ..., tenant: _Optional[str] = ..., text_attributes: _Optional[_Iterable[str]] = ..., clear_text_attributes: bool = ..., target_recall: _Optional[float] = ..., languages: _Optional[_Iterable[str]] = ..., synonyms: _Optional[_Iterable[str]] = ..., clear_synonyms: bool = ..., attribute_types: _Optional[_Iterable[_Union[AttributeDeclaration, _Mapping]]] = ..., clear_attribute_types: bool = ..., tombstone_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., namespaced: bool = ...) -> None: ...

class UpdateCollectionResponse(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: Collection
    def __init__(self, collection: _Optional[_Union[Collection, _Mapping]] = ...) -> None: ...

class AddFieldRequest(_message.Message):
    __slots__ = ("collection", "field", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    field: Field
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., field: _Optional[_Union[Field, _Mapping]] = ..., request_id: _Optional[str] = ...) -> None: ...

class AddFieldResponse(_message.Message):
    __slots__ = ("collection", "job_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    collection: Collection
    job_id: int
    def __init__(self, collection: _Optional[_Union[Collection, _Mapping]] = ..., job_id: _Optional[int] = ...) -> None: ...

class DropFieldRequest(_message.Message):
    __slots__ = ("collection", "field", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    field: str
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., field: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class DropFieldResponse(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: Collection
    def __init__(self, collection: _Optional[_Union[Collection, _Mapping]] = ...) -> None: ...

class LearnProjectionRequest(_message.Message):
    __slots__ = ("collection", "labels", "label_attribute", "input", "name", "all_classes", "dry_run", "request_id", "hold_out_attribute", "keep_duplicates")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    LABEL_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALL_CLASSES_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    HOLD_OUT_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    KEEP_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    collection: str
    labels: _containers.ScalarMap[str, str]
    label_attribute: str
    input: str
    name: str
    all_classes: bool
    dry_run: bool
    request_id: str
    hold_out_attribute: str
    keep_duplicates: bool
    def __init__(self, collection: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., label_attribute: _Optional[str] = ..., input: _Optional[str] = ..., name: _Optional[str] = ..., all_classes: bool = ..., dry_run: bool = ..., request_id: _Optional[str] = ..., hold_out_attribute: _Optional[str] = ..., keep_duplicates: bool = ...) -> None: ...

class LearnProjectionResponse(_message.Message):
    __slots__ = ("evaluations", "method", "input", "field", "job_id", "image_count", "class_count", "unknown_count", "single_count", "unknown_ids", "group_count", "missing_attribute_count")
    EVALUATIONS_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    CLASS_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_COUNT_FIELD_NUMBER: _ClassVar[int]
    SINGLE_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_IDS_FIELD_NUMBER: _ClassVar[int]
    GROUP_COUNT_FIELD_NUMBER: _ClassVar[int]
    MISSING_ATTRIBUTE_COUNT_FIELD_NUMBER: _ClassVar[int]
    evaluations: _containers.RepeatedCompositeFieldContainer[Evaluation]
    method: LearningMethod
    input: str
    field: str
    job_id: int
    image_count: int
    class_count: int
    unknown_count: int
    single_count: int
    unknown_ids: _containers.RepeatedScalarFieldContainer[str]
    group_count: int
    missing_attribute_count: int
    def __init__(self, evaluations: _Optional[_Iterable[_Union[Evaluation, _Mapping]]] = ..., method: _Optional[_Union[LearningMethod, str]] = ..., input: _Optional[str] = ..., field: _Optional[str] = ..., job_id: _Optional[int] = ..., image_count: _Optional[int] = ..., class_count: _Optional[int] = ..., unknown_count: _Optional[int] = ..., single_count: _Optional[int] = ..., unknown_ids: _Optional[_Iterable[str]] = ..., group_count: _Optional[int] = ..., missing_attribute_count: _Optional[int] = ...) -> None: ...

class Evaluation(_message.Message):
    __slots__ = ("method", "known_classes", "new_classes")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    KNOWN_CLASSES_FIELD_NUMBER: _ClassVar[int]
    NEW_CLASSES_FIELD_NUMBER: _ClassVar[int]
    method: LearningMethod
    known_classes: Quality
    new_classes: Quality
    def __init__(self, method: _Optional[_Union[LearningMethod, str]] = ..., known_classes: _Optional[_Union[Quality, _Mapping]] = ..., new_classes: _Optional[_Union[Quality, _Mapping]] = ...) -> None: ...

class Quality(_message.Message):
    __slots__ = ("precision_at_1", "mean_average_precision")
    PRECISION_AT_1_FIELD_NUMBER: _ClassVar[int]
    MEAN_AVERAGE_PRECISION_FIELD_NUMBER: _ClassVar[int]
    precision_at_1: float
    mean_average_precision: float
    def __init__(self, precision_at_1: _Optional[float] = ..., mean_average_precision: _Optional[float] = ...) -> None: ...

class GetFieldWeightsRequest(_message.Message):
    __slots__ = ("collection", "field")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    collection: str
    field: str
    def __init__(self, collection: _Optional[str] = ..., field: _Optional[str] = ...) -> None: ...

class GetFieldWeightsResponse(_message.Message):
    __slots__ = ("weights",)
    WEIGHTS_FIELD_NUMBER: _ClassVar[int]
    weights: Weights
    def __init__(self, weights: _Optional[_Union[Weights, _Mapping]] = ...) -> None: ...

class Alias(_message.Message):
    __slots__ = ("name", "collection")
    NAME_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    name: str
    collection: str
    def __init__(self, name: _Optional[str] = ..., collection: _Optional[str] = ...) -> None: ...

class SetAliasRequest(_message.Message):
    __slots__ = ("alias", "collection", "request_id")
    ALIAS_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    alias: str
    collection: str
    request_id: str
    def __init__(self, alias: _Optional[str] = ..., collection: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class SetAliasResponse(_message.Message):
    __slots__ = ("alias", "previous_collection")
    ALIAS_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_COLLECTION_FIELD_NUMBER: _ClassVar[int]
    alias: Alias
    previous_collection: str
    def __init__(self, alias: _Optional[_Union[Alias, _Mapping]] = ..., previous_collection: _Optional[str] = ...) -> None: ...

class GetAliasRequest(_message.Message):
    __slots__ = ("alias",)
    ALIAS_FIELD_NUMBER: _ClassVar[int]
    alias: str
    def __init__(self, alias: _Optional[str] = ...) -> None: ...

class GetAliasResponse(_message.Message):
    __slots__ = ("alias",)
    ALIAS_FIELD_NUMBER: _ClassVar[int]
    alias: Alias
    def __init__(self, alias: _Optional[_Union[Alias, _Mapping]] = ...) -> None: ...

class ListAliasesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListAliasesResponse(_message.Message):
    __slots__ = ("aliases",)
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    aliases: _containers.RepeatedCompositeFieldContainer[Alias]
    def __init__(self, aliases: _Optional[_Iterable[_Union[Alias, _Mapping]]] = ...) -> None: ...

class DeleteAliasRequest(_message.Message):
    __slots__ = ("alias", "request_id")
    ALIAS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    alias: str
    request_id: str
    def __init__(self, alias: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class DeleteAliasResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class NewImage(_message.Message):
    __slots__ = ("id", "content", "embedding", "attributes", "reencode", "if_match", "if_absent", "embeddings", "update_mask", "file_attributes", "find_duplicates", "boxes", "rename_token", "drop_content", "external_version", "check_against", "flag_attribute")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class EmbeddingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: Embedding
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[Embedding, _Mapping]] = ...) -> None: ...
    class FileAttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    EMBEDDING_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    REENCODE_FIELD_NUMBER: _ClassVar[int]
    IF_MATCH_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    EMBEDDINGS_FIELD_NUMBER: _ClassVar[int]
    UPDATE_MASK_FIELD_NUMBER: _ClassVar[int]
    FILE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    FIND_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    BOXES_FIELD_NUMBER: _ClassVar[int]
    RENAME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DROP_CONTENT_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_VERSION_FIELD_NUMBER: _ClassVar[int]
    CHECK_AGAINST_FIELD_NUMBER: _ClassVar[int]
    FLAG_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    id: str
    content: bytes
    embedding: Embedding
    attributes: _containers.MessageMap[str, AttributeValue]
    reencode: bool
    if_match: str
    if_absent: bool
    embeddings: _containers.MessageMap[str, Embedding]
    update_mask: _containers.RepeatedScalarFieldContainer[str]
    file_attributes: _containers.MessageMap[str, AttributeValue]
    find_duplicates: bool
    boxes: _containers.RepeatedCompositeFieldContainer[BoundingBox]
    rename_token: bytes
    drop_content: bool
    external_version: int
    check_against: str
    flag_attribute: str
    def __init__(self, id: _Optional[str] = ..., content: _Optional[bytes] = ..., embedding: _Optional[_Union[Embedding, _Mapping]] = ..., attributes: _Optional[_Mapping[str, AttributeValue]] = ..., reencode: bool = ..., if_match: _Optional[str] = ..., if_absent: bool = ..., embeddings: _Optional[_Mapping[str, Embedding]] = ..., update_mask: _Optional[_Iterable[str]] = ..., file_attributes: _Optional[_Mapping[str, AttributeValue]] = ..., find_duplicates: bool = ..., boxes: _Optional[_Iterable[_Union[BoundingBox, _Mapping]]] = ..., rename_token: _Optional[bytes] = ..., drop_content: bool = ..., external_version: _Optional[int] = ..., check_against: _Optional[str] = ..., flag_attribute: _Optional[str] = ...) -> None: ...

class CheckResult(_message.Message):
    __slots__ = ("verdict", "matches")
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    MATCHES_FIELD_NUMBER: _ClassVar[int]
    verdict: CheckVerdict
    matches: _containers.RepeatedCompositeFieldContainer[Duplicate]
    def __init__(self, verdict: _Optional[_Union[CheckVerdict, str]] = ..., matches: _Optional[_Iterable[_Union[Duplicate, _Mapping]]] = ...) -> None: ...

class WriteResult(_message.Message):
    __slots__ = ("id", "effect", "error", "duplicates", "dropped_fields", "duplicates_incomplete", "warnings", "check")
    ID_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELDS_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    id: str
    effect: WriteEffect
    error: Status
    duplicates: _containers.RepeatedCompositeFieldContainer[Duplicate]
    dropped_fields: _containers.RepeatedScalarFieldContainer[str]
    duplicates_incomplete: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    check: CheckResult
    def __init__(self, id: _Optional[str] = ..., effect: _Optional[_Union[WriteEffect, str]] = ..., error: _Optional[_Union[Status, _Mapping]] = ..., duplicates: _Optional[_Iterable[_Union[Duplicate, _Mapping]]] = ..., dropped_fields: _Optional[_Iterable[str]] = ..., duplicates_incomplete: bool = ..., warnings: _Optional[_Iterable[str]] = ..., check: _Optional[_Union[CheckResult, _Mapping]] = ...) -> None: ...

class UpsertImagesRequest(_message.Message):
    __slots__ = ("collection", "images", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    images: _containers.RepeatedCompositeFieldContainer[NewImage]
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., images: _Optional[_Iterable[_Union[NewImage, _Mapping]]] = ..., request_id: _Optional[str] = ...) -> None: ...

class UpsertImagesResponse(_message.Message):
    __slots__ = ("results", "session_token")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[WriteResult]
    session_token: SessionToken
    def __init__(self, results: _Optional[_Iterable[_Union[WriteResult, _Mapping]]] = ..., session_token: _Optional[_Union[SessionToken, _Mapping]] = ...) -> None: ...

class IngestImagesRequest(_message.Message):
    __slots__ = ("collection", "sequence", "images", "request_id", "collection_uid")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    sequence: int
    images: _containers.RepeatedCompositeFieldContainer[NewImage]
    request_id: str
    collection_uid: int
    def __init__(self, collection: _Optional[str] = ..., sequence: _Optional[int] = ..., images: _Optional[_Iterable[_Union[NewImage, _Mapping]]] = ..., request_id: _Optional[str] = ..., collection_uid: _Optional[int] = ...) -> None: ...

class IngestImagesResponse(_message.Message):
    __slots__ = ("sequence", "results", "session_token", "collection_uid")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    results: _containers.RepeatedCompositeFieldContainer[WriteResult]
    session_token: SessionToken
    collection_uid: int
    def __init__(self, sequence: _Optional[int] = ..., results: _Optional[_Iterable[_Union[WriteResult, _Mapping]]] = ..., session_token: _Optional[_Union[SessionToken, _Mapping]] = ..., collection_uid: _Optional[int] = ...) -> None: ...

class AttributeUpdate(_message.Message):
    __slots__ = ("id", "set", "remove", "remove_others", "if_match", "condition", "file_attributes", "external_version")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class FileAttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    REMOVE_OTHERS_FIELD_NUMBER: _ClassVar[int]
    IF_MATCH_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    FILE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_VERSION_FIELD_NUMBER: _ClassVar[int]
    id: str
    set: _containers.MessageMap[str, AttributeValue]
    remove: _containers.RepeatedScalarFieldContainer[str]
    remove_others: bool
    if_match: str
    condition: Filter
    file_attributes: _containers.MessageMap[str, AttributeValue]
    external_version: int
    def __init__(self, id: _Optional[str] = ..., set: _Optional[_Mapping[str, AttributeValue]] = ..., remove: _Optional[_Iterable[str]] = ..., remove_others: bool = ..., if_match: _Optional[str] = ..., condition: _Optional[_Union[Filter, _Mapping]] = ..., file_attributes: _Optional[_Mapping[str, AttributeValue]] = ..., external_version: _Optional[int] = ...) -> None: ...

class UpdateAttributesRequest(_message.Message):
    __slots__ = ("collection", "updates", "request_id", "collection_uid")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    updates: _containers.RepeatedCompositeFieldContainer[AttributeUpdate]
    request_id: str
    collection_uid: int
    def __init__(self, collection: _Optional[str] = ..., updates: _Optional[_Iterable[_Union[AttributeUpdate, _Mapping]]] = ..., request_id: _Optional[str] = ..., collection_uid: _Optional[int] = ...) -> None: ...

class UpdateAttributesResponse(_message.Message):
    __slots__ = ("results", "session_token")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[WriteResult]
    session_token: SessionToken
    def __init__(self, results: _Optional[_Iterable[_Union[WriteResult, _Mapping]]] = ..., session_token: _Optional[_Union[SessionToken, _Mapping]] = ...) -> None: ...

class UpdateMatchingImagesRequest(_message.Message):
    __slots__ = ("collection", "filter", "set", "remove", "all_images", "allow_unknown_attributes", "collection_uid", "request_id")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    ALL_IMAGES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    filter: Filter
    set: _containers.MessageMap[str, AttributeValue]
    remove: _containers.RepeatedScalarFieldContainer[str]
    all_images: bool
    allow_unknown_attributes: bool
    collection_uid: int
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., set: _Optional[_Mapping[str, AttributeValue]] = ..., remove: _Optional[_Iterable[str]] = ..., all_images: bool = ..., allow_unknown_attributes: bool = ..., collection_uid: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class UpdateMatchingImagesResponse(_message.Message):
    __slots__ = ("job", "collection_uid", "unknown_attributes", "missing_counts")
    class MissingCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    JOB_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNTS_FIELD_NUMBER: _ClassVar[int]
    job: Job
    collection_uid: int
    unknown_attributes: _containers.RepeatedScalarFieldContainer[str]
    missing_counts: _containers.ScalarMap[str, int]
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., collection_uid: _Optional[int] = ..., unknown_attributes: _Optional[_Iterable[str]] = ..., missing_counts: _Optional[_Mapping[str, int]] = ...) -> None: ...

class GetImageRequest(_message.Message):
    __slots__ = ("collection", "id", "include_embeddings", "consistency", "session_tokens", "include_thumbnail")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_EMBEDDINGS_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    collection: str
    id: str
    include_embeddings: bool
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    include_thumbnail: bool
    def __init__(self, collection: _Optional[str] = ..., id: _Optional[str] = ..., include_embeddings: bool = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ..., include_thumbnail: bool = ...) -> None: ...

class GetImageResponse(_message.Message):
    __slots__ = ("image",)
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    image: Image
    def __init__(self, image: _Optional[_Union[Image, _Mapping]] = ...) -> None: ...

class BatchGetImagesRequest(_message.Message):
    __slots__ = ("collection", "ids", "include_embeddings", "consistency", "session_tokens", "include_thumbnail", "include_rename_token", "include_absent")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_EMBEDDINGS_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RENAME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ABSENT_FIELD_NUMBER: _ClassVar[int]
    collection: str
    ids: _containers.RepeatedScalarFieldContainer[str]
    include_embeddings: bool
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    include_thumbnail: bool
    include_rename_token: bool
    include_absent: bool
    def __init__(self, collection: _Optional[str] = ..., ids: _Optional[_Iterable[str]] = ..., include_embeddings: bool = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ..., include_thumbnail: bool = ..., include_rename_token: bool = ..., include_absent: bool = ...) -> None: ...

class BatchGetImagesResponse(_message.Message):
    __slots__ = ("images", "remaining_ids")
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    REMAINING_IDS_FIELD_NUMBER: _ClassVar[int]
    images: _containers.RepeatedCompositeFieldContainer[Image]
    remaining_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, images: _Optional[_Iterable[_Union[Image, _Mapping]]] = ..., remaining_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteImagesRequest(_message.Message):
    __slots__ = ("collection", "ids", "request_id", "collection_uid", "if_match", "external_versions", "as_missing")
    class IfMatchEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ExternalVersionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    IF_MATCH_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    AS_MISSING_FIELD_NUMBER: _ClassVar[int]
    collection: str
    ids: _containers.RepeatedScalarFieldContainer[str]
    request_id: str
    collection_uid: int
    if_match: _containers.ScalarMap[str, str]
    external_versions: _containers.ScalarMap[str, int]
    as_missing: bool
    def __init__(self, collection: _Optional[str] = ..., ids: _Optional[_Iterable[str]] = ..., request_id: _Optional[str] = ..., collection_uid: _Optional[int] = ..., if_match: _Optional[_Mapping[str, str]] = ..., external_versions: _Optional[_Mapping[str, int]] = ..., as_missing: bool = ...) -> None: ...

class DeleteImagesResponse(_message.Message):
    __slots__ = ("deleted_count", "session_token", "collection_uid", "stale_count")
    DELETED_COUNT_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    STALE_COUNT_FIELD_NUMBER: _ClassVar[int]
    deleted_count: int
    session_token: SessionToken
    collection_uid: int
    stale_count: int
    def __init__(self, deleted_count: _Optional[int] = ..., session_token: _Optional[_Union[SessionToken, _Mapping]] = ..., collection_uid: _Optional[int] = ..., stale_count: _Optional[int] = ...) -> None: ...

class ListImagesRequest(_message.Message):
    __slots__ = ("collection", "filter", "id_prefix", "order", "page_size", "page_token", "include_embeddings", "include_thumbnail", "consistency", "session_tokens")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ID_PREFIX_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_EMBEDDINGS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    collection: str
    filter: Filter
    id_prefix: str
    order: ImageOrder
    page_size: int
    page_token: str
    include_embeddings: bool
    include_thumbnail: bool
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    def __init__(self, collection: _Optional[str] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., id_prefix: _Optional[str] = ..., order: _Optional[_Union[ImageOrder, _Mapping]] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_embeddings: bool = ..., include_thumbnail: bool = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ...) -> None: ...

class ImageOrder(_message.Message):
    __slots__ = ("attribute", "descending", "by_create_time", "shuffled")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    DESCENDING_FIELD_NUMBER: _ClassVar[int]
    BY_CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    SHUFFLED_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    descending: bool
    by_create_time: bool
    shuffled: bool
    def __init__(self, attribute: _Optional[str] = ..., descending: bool = ..., by_create_time: bool = ..., shuffled: bool = ...) -> None: ...

class ListImagesResponse(_message.Message):
    __slots__ = ("images", "next_page_token", "unknown_attributes", "mistyped_attributes", "missing_counts")
    class MissingCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MISTYPED_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNTS_FIELD_NUMBER: _ClassVar[int]
    images: _containers.RepeatedCompositeFieldContainer[Image]
    next_page_token: str
    unknown_attributes: _containers.RepeatedScalarFieldContainer[str]
    mistyped_attributes: _containers.RepeatedScalarFieldContainer[str]
    missing_counts: _containers.ScalarMap[str, int]
    def __init__(self, images: _Optional[_Iterable[_Union[Image, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., unknown_attributes: _Optional[_Iterable[str]] = ..., mistyped_attributes: _Optional[_Iterable[str]] = ..., missing_counts: _Optional[_Mapping[str, int]] = ...) -> None: ...

class CountImagesRequest(_message.Message):
    __slots__ = ("collection", "filter", "attributes", "max_values", "consistency", "session_tokens", "period", "include_schema")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUES_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    PERIOD_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    collection: str
    filter: Filter
    attributes: _containers.RepeatedScalarFieldContainer[str]
    max_values: int
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    period: Period
    include_schema: bool
    def __init__(self, collection: _Optional[str] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., attributes: _Optional[_Iterable[str]] = ..., max_values: _Optional[int] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ..., period: _Optional[_Union[Period, str]] = ..., include_schema: bool = ...) -> None: ...

class CountImagesResponse(_message.Message):
    __slots__ = ("image_count", "attributes", "unknown_attributes", "mistyped_attributes", "missing_counts", "schema")
    class MissingCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MISTYPED_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNTS_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    image_count: int
    attributes: _containers.RepeatedCompositeFieldContainer[AttributeCounts]
    unknown_attributes: _containers.RepeatedScalarFieldContainer[str]
    mistyped_attributes: _containers.RepeatedScalarFieldContainer[str]
    missing_counts: _containers.ScalarMap[str, int]
    schema: AttributeSchema
    def __init__(self, image_count: _Optional[int] = ..., attributes: _Optional[_Iterable[_Union[AttributeCounts, _Mapping]]] = ..., unknown_attributes: _Optional[_Iterable[str]] = ..., mistyped_attributes: _Optional[_Iterable[str]] = ..., missing_counts: _Optional[_Mapping[str, int]] = ..., schema: _Optional[_Union[AttributeSchema, _Mapping]] = ...) -> None: ...

class AttributeSchema(_message.Message):
    __slots__ = ("attributes", "truncated")
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    attributes: _containers.RepeatedCompositeFieldContainer[AttributeUsage]
    truncated: bool
    def __init__(self, attributes: _Optional[_Iterable[_Union[AttributeUsage, _Mapping]]] = ..., truncated: bool = ...) -> None: ...

class AttributeUsage(_message.Message):
    __slots__ = ("attribute", "image_count", "types")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    image_count: int
    types: _containers.RepeatedScalarFieldContainer[AttributeType]
    def __init__(self, attribute: _Optional[str] = ..., image_count: _Optional[int] = ..., types: _Optional[_Iterable[_Union[AttributeType, str]]] = ...) -> None: ...

class AttributeCounts(_message.Message):
    __slots__ = ("attribute", "values", "truncated", "ranking_uncertain")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    RANKING_UNCERTAIN_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    values: _containers.RepeatedCompositeFieldContainer[ValueCount]
    truncated: bool
    ranking_uncertain: bool
    def __init__(self, attribute: _Optional[str] = ..., values: _Optional[_Iterable[_Union[ValueCount, _Mapping]]] = ..., truncated: bool = ..., ranking_uncertain: bool = ...) -> None: ...

class ValueCount(_message.Message):
    __slots__ = ("value", "image_count")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    value: AttributeValue
    image_count: int
    def __init__(self, value: _Optional[_Union[AttributeValue, _Mapping]] = ..., image_count: _Optional[int] = ...) -> None: ...

class DeleteMatchingImagesRequest(_message.Message):
    __slots__ = ("collection", "filter", "allow_unknown_attributes", "collection_uid", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ALLOW_UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    filter: Filter
    allow_unknown_attributes: bool
    collection_uid: int
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., allow_unknown_attributes: bool = ..., collection_uid: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class DeleteMatchingImagesResponse(_message.Message):
    __slots__ = ("job", "collection_uid", "unknown_attributes", "missing_counts")
    class MissingCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    JOB_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_UID_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNTS_FIELD_NUMBER: _ClassVar[int]
    job: Job
    collection_uid: int
    unknown_attributes: _containers.RepeatedScalarFieldContainer[str]
    missing_counts: _containers.ScalarMap[str, int]
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., collection_uid: _Optional[int] = ..., unknown_attributes: _Optional[_Iterable[str]] = ..., missing_counts: _Optional[_Mapping[str, int]] = ...) -> None: ...

class Query(_message.Message):
    __slots__ = ("image", "embedding", "image_id", "text", "targets", "k", "min_score", "filter", "group_by", "accuracy", "min_relevance", "fields", "collapse_duplicates", "include_hidden", "box", "without_regions", "diversity", "text_weight", "treat_as_unseen", "parse_dates", "keywords", "boosts", "include_total", "facets", "order_by", "max_total", "explain", "objects", "moments", "parse_negations", "require_all_words", "text_attributes", "as_subscription")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    EMBEDDING_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    K_FIELD_NUMBER: _ClassVar[int]
    MIN_SCORE_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    GROUP_BY_FIELD_NUMBER: _ClassVar[int]
    ACCURACY_FIELD_NUMBER: _ClassVar[int]
    MIN_RELEVANCE_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    COLLAPSE_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_HIDDEN_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_REGIONS_FIELD_NUMBER: _ClassVar[int]
    DIVERSITY_FIELD_NUMBER: _ClassVar[int]
    TEXT_WEIGHT_FIELD_NUMBER: _ClassVar[int]
    TREAT_AS_UNSEEN_FIELD_NUMBER: _ClassVar[int]
    PARSE_DATES_FIELD_NUMBER: _ClassVar[int]
    KEYWORDS_FIELD_NUMBER: _ClassVar[int]
    BOOSTS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_TOTAL_FIELD_NUMBER: _ClassVar[int]
    FACETS_FIELD_NUMBER: _ClassVar[int]
    ORDER_BY_FIELD_NUMBER: _ClassVar[int]
    MAX_TOTAL_FIELD_NUMBER: _ClassVar[int]
    EXPLAIN_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    MOMENTS_FIELD_NUMBER: _ClassVar[int]
    PARSE_NEGATIONS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_ALL_WORDS_FIELD_NUMBER: _ClassVar[int]
    TEXT_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    AS_SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    image: bytes
    embedding: Embedding
    image_id: str
    text: str
    targets: _containers.RepeatedCompositeFieldContainer[WeightedTarget]
    k: int
    min_score: float
    filter: Filter
    group_by: GroupBy
    accuracy: float
    min_relevance: float
    fields: _containers.RepeatedCompositeFieldContainer[WeightedField]
    collapse_duplicates: bool
    include_hidden: bool
    box: BoundingBox
    without_regions: bool
    diversity: float
    text_weight: float
    treat_as_unseen: bool
    parse_dates: bool
    keywords: str
    boosts: _containers.RepeatedCompositeFieldContainer[Boost]
    include_total: bool
    facets: _containers.RepeatedCompositeFieldContainer[Facet]
    order_by: OrderBy
    max_total: int
    explain: bool
    objects: ObjectQuery
    moments: bool
    parse_negations: bool
    require_all_words: bool
    text_attributes: _containers.RepeatedScalarFieldContainer[str]
    as_subscription: bool
    def __init__(self, image: _Optional[bytes] = ..., embedding: _Optional[_Union[Embedding, _Mapping]] = ..., image_id: _Optional[str] = ..., text: _Optional[str] = ..., targets: _Optional[_Iterable[_Union[WeightedTarget, _Mapping]]] = ..., k: _Optional[int] = ..., min_score: _Optional[float] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., group_by: _Optional[_Union[GroupBy, _Mapping]] = ..., accuracy: _Optional[float] = ..., min_relevance: _Optional[float] = ..., fields: _Optional[_Iterable[_Union[WeightedField, _Mapping]]] = ..., collapse_duplicates: bool = ..., include_hidden: bool = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., without_regions: bool = ..., diversity: _Optional[float] = ..., text_weight: _Optional[float] = ..., treat_as_unseen: bool = ..., parse_dates: bool = ..., keywords: _Optional[str] = ..., boosts: _Optional[_Iterable[_Union[Boost, _Mapping]]] = ..., include_total: bool = ..., facets: _Optional[_Iterable[_Union[Facet, _Mapping]]] = ..., order_by: _Optional[_Union[OrderBy, _Mapping]] = ..., max_total: _Optional[int] = ..., explain: bool = ..., objects: _Optional[_Union[ObjectQuery, _Mapping]] = ..., moments: bool = ..., parse_negations: bool = ..., require_all_words: bool = ..., text_attributes: _Optional[_Iterable[str]] = ..., as_subscription: bool = ...) -> None: ...

class OrderBy(_message.Message):
    __slots__ = ("attribute", "descending")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    DESCENDING_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    descending: bool
    def __init__(self, attribute: _Optional[str] = ..., descending: bool = ...) -> None: ...

class ObjectQuery(_message.Message):
    __slots__ = ("field", "labels", "min_score", "max_objects")
    FIELD_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    MIN_SCORE_FIELD_NUMBER: _ClassVar[int]
    MAX_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    field: str
    labels: _containers.RepeatedScalarFieldContainer[str]
    min_score: float
    max_objects: int
    def __init__(self, field: _Optional[str] = ..., labels: _Optional[_Iterable[str]] = ..., min_score: _Optional[float] = ..., max_objects: _Optional[int] = ...) -> None: ...

class ObjectHits(_message.Message):
    __slots__ = ("label", "score", "box", "hits", "truncated")
    LABEL_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    HITS_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    label: str
    score: float
    box: BoundingBox
    hits: _containers.RepeatedCompositeFieldContainer[Hit]
    truncated: bool
    def __init__(self, label: _Optional[str] = ..., score: _Optional[float] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., hits: _Optional[_Iterable[_Union[Hit, _Mapping]]] = ..., truncated: bool = ...) -> None: ...

class WeightedField(_message.Message):
    __slots__ = ("name", "weight")
    NAME_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    name: str
    weight: float
    def __init__(self, name: _Optional[str] = ..., weight: _Optional[float] = ...) -> None: ...

class WeightedTarget(_message.Message):
    __slots__ = ("image", "embedding", "image_id", "text", "weight", "box")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    EMBEDDING_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    image: bytes
    embedding: Embedding
    image_id: str
    text: str
    weight: float
    box: BoundingBox
    def __init__(self, image: _Optional[bytes] = ..., embedding: _Optional[_Union[Embedding, _Mapping]] = ..., image_id: _Optional[str] = ..., text: _Optional[str] = ..., weight: _Optional[float] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ...) -> None: ...

class GroupBy(_message.Message):
    __slots__ = ("attribute", "max_hits")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    MAX_HITS_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    max_hits: int
    def __init__(self, attribute: _Optional[str] = ..., max_hits: _Optional[int] = ...) -> None: ...

class SearchRequest(_message.Message):
    __slots__ = ("collection", "query", "consistency", "session_tokens", "allow_partial", "include_attributes", "attribute_names", "include_thumbnail", "page_token")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_NAMES_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    collection: str
    query: Query
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    allow_partial: bool
    include_attributes: bool
    attribute_names: _containers.RepeatedScalarFieldContainer[str]
    include_thumbnail: bool
    page_token: str
    def __init__(self, collection: _Optional[str] = ..., query: _Optional[_Union[Query, _Mapping]] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ..., allow_partial: bool = ..., include_attributes: bool = ..., attribute_names: _Optional[_Iterable[str]] = ..., include_thumbnail: bool = ..., page_token: _Optional[str] = ...) -> None: ...

class SearchResponse(_message.Message):
    __slots__ = ("hits", "coverage", "timings", "unknown_words", "unknown_attributes", "fields", "missing_counts", "next_page_token", "truncated", "mistyped_attributes", "parsed_query", "total", "facets", "steps", "objects")
    class MissingCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    HITS_FIELD_NUMBER: _ClassVar[int]
    COVERAGE_FIELD_NUMBER: _ClassVar[int]
    TIMINGS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_WORDS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    MISTYPED_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    PARSED_QUERY_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    FACETS_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    hits: _containers.RepeatedCompositeFieldContainer[Hit]
    coverage: Coverage
    timings: SearchTimings
    unknown_words: _containers.RepeatedScalarFieldContainer[str]
    unknown_attributes: _containers.RepeatedScalarFieldContainer[str]
    fields: _containers.RepeatedScalarFieldContainer[str]
    missing_counts: _containers.ScalarMap[str, int]
    next_page_token: str
    truncated: bool
    mistyped_attributes: _containers.RepeatedScalarFieldContainer[str]
    parsed_query: ParsedQuery
    total: Total
    facets: _containers.RepeatedCompositeFieldContainer[FacetCounts]
    steps: _containers.RepeatedCompositeFieldContainer[SearchStep]
    objects: _containers.RepeatedCompositeFieldContainer[ObjectHits]
    def __init__(self, hits: _Optional[_Iterable[_Union[Hit, _Mapping]]] = ..., coverage: _Optional[_Union[Coverage, _Mapping]] = ..., timings: _Optional[_Union[SearchTimings, _Mapping]] = ..., unknown_words: _Optional[_Iterable[str]] = ..., unknown_attributes: _Optional[_Iterable[str]] = ..., fields: _Optional[_Iterable[str]] = ..., missing_counts: _Optional[_Mapping[str, int]] = ..., next_page_token: _Optional[str] = ..., truncated: bool = ..., mistyped_attributes: _Optional[_Iterable[str]] = ..., parsed_query: _Optional[_Union[ParsedQuery, _Mapping]] = ..., total: _Optional[_Union[Total, _Mapping]] = ..., facets: _Optional[_Iterable[_Union[FacetCounts, _Mapping]]] = ..., steps: _Optional[_Iterable[_Union[SearchStep, _Mapping]]] = ..., objects: _Optional[_Iterable[_Union[ObjectHits, _Mapping]]] = ...) -> None: ...

class ParsedQuery(_message.Message):
    __slots__ = ("date", "filter", "text", "negated", "negation")
    DATE_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    NEGATED_FIELD_NUMBER: _ClassVar[int]
    NEGATION_FIELD_NUMBER: _ClassVar[int]
    date: str
    filter: str
    text: str
    negated: str
    negation: str
    def __init__(self, date: _Optional[str] = ..., filter: _Optional[str] = ..., text: _Optional[str] = ..., negated: _Optional[str] = ..., negation: _Optional[str] = ...) -> None: ...

class Hit(_message.Message):
    __slots__ = ("id", "score", "attributes", "relevance", "file_attributes", "fields", "box", "verified", "seed_id", "scores", "thumbnail", "matches", "explanation", "objects", "moment")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class FileAttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class FieldsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    class ScoresEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: float
        def __init__(self, key: _Optional[str] = ..., value: _Optional[float] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    RELEVANCE_FIELD_NUMBER: _ClassVar[int]
    FILE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    VERIFIED_FIELD_NUMBER: _ClassVar[int]
    SEED_ID_FIELD_NUMBER: _ClassVar[int]
    SCORES_FIELD_NUMBER: _ClassVar[int]
    THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    MATCHES_FIELD_NUMBER: _ClassVar[int]
    EXPLANATION_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    MOMENT_FIELD_NUMBER: _ClassVar[int]
    id: str
    score: float
    attributes: _containers.MessageMap[str, AttributeValue]
    relevance: float
    file_attributes: _containers.MessageMap[str, AttributeValue]
    fields: _containers.MessageMap[str, AttributeValue]
    box: BoundingBox
    verified: bool
    seed_id: str
    scores: _containers.ScalarMap[str, float]
    thumbnail: bytes
    matches: _containers.RepeatedCompositeFieldContainer[TextMatch]
    explanation: Explanation
    objects: _containers.RepeatedCompositeFieldContainer[DetectedObject]
    moment: Moment
    def __init__(self, id: _Optional[str] = ..., score: _Optional[float] = ..., attributes: _Optional[_Mapping[str, AttributeValue]] = ..., relevance: _Optional[float] = ..., file_attributes: _Optional[_Mapping[str, AttributeValue]] = ..., fields: _Optional[_Mapping[str, AttributeValue]] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., verified: bool = ..., seed_id: _Optional[str] = ..., scores: _Optional[_Mapping[str, float]] = ..., thumbnail: _Optional[bytes] = ..., matches: _Optional[_Iterable[_Union[TextMatch, _Mapping]]] = ..., explanation: _Optional[_Union[Explanation, _Mapping]] = ..., objects: _Optional[_Iterable[_Union[DetectedObject, _Mapping]]] = ..., moment: _Optional[_Union[Moment, _Mapping]] = ...) -> None: ...

class Moment(_message.Message):
    __slots__ = ("video", "start_second", "end_second", "best_second", "frame_count", "live")
    VIDEO_FIELD_NUMBER: _ClassVar[int]
    START_SECOND_FIELD_NUMBER: _ClassVar[int]
    END_SECOND_FIELD_NUMBER: _ClassVar[int]
    BEST_SECOND_FIELD_NUMBER: _ClassVar[int]
    FRAME_COUNT_FIELD_NUMBER: _ClassVar[int]
    LIVE_FIELD_NUMBER: _ClassVar[int]
    video: str
    start_second: float
    end_second: float
    best_second: float
    frame_count: int
    live: bool
    def __init__(self, video: _Optional[str] = ..., start_second: _Optional[float] = ..., end_second: _Optional[float] = ..., best_second: _Optional[float] = ..., frame_count: _Optional[int] = ..., live: bool = ...) -> None: ...

class TextMatch(_message.Message):
    __slots__ = ("attribute", "words", "kind")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    WORDS_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    words: _containers.RepeatedScalarFieldContainer[str]
    kind: TextMatchKind
    def __init__(self, attribute: _Optional[str] = ..., words: _Optional[_Iterable[str]] = ..., kind: _Optional[_Union[TextMatchKind, str]] = ...) -> None: ...

class SearchTimings(_message.Message):
    __slots__ = ("total", "encode", "decode", "encode_queue", "inference", "fan_out", "merge", "rerank")
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    ENCODE_FIELD_NUMBER: _ClassVar[int]
    DECODE_FIELD_NUMBER: _ClassVar[int]
    ENCODE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    INFERENCE_FIELD_NUMBER: _ClassVar[int]
    FAN_OUT_FIELD_NUMBER: _ClassVar[int]
    MERGE_FIELD_NUMBER: _ClassVar[int]
    RERANK_FIELD_NUMBER: _ClassVar[int]
    total: _duration_pb2.Duration
    encode: _duration_pb2.Duration
    decode: _duration_pb2.Duration
    encode_queue: _duration_pb2.Duration
    inference: _duration_pb2.Duration
    fan_out: _duration_pb2.Duration
    merge: _duration_pb2.Duration
    rerank: _duration_pb2.Duration
    def __init__(self, total: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., encode: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., decode: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., encode_queue: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., inference: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., fan_out: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., merge: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., rerank: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class BatchSearchRequest(_message.Message):
    __slots__ = ("collection", "queries", "consistency", "session_tokens", "allow_partial", "include_attributes", "attribute_names", "include_thumbnail")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    QUERIES_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_NAMES_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    collection: str
    queries: _containers.RepeatedCompositeFieldContainer[Query]
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    allow_partial: bool
    include_attributes: bool
    attribute_names: _containers.RepeatedScalarFieldContainer[str]
    include_thumbnail: bool
    def __init__(self, collection: _Optional[str] = ..., queries: _Optional[_Iterable[_Union[Query, _Mapping]]] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ..., allow_partial: bool = ..., include_attributes: bool = ..., attribute_names: _Optional[_Iterable[str]] = ..., include_thumbnail: bool = ...) -> None: ...

class BatchSearchResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[BatchSearchResult]
    def __init__(self, results: _Optional[_Iterable[_Union[BatchSearchResult, _Mapping]]] = ...) -> None: ...

class BatchSearchResult(_message.Message):
    __slots__ = ("response", "error")
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    response: SearchResponse
    error: Status
    def __init__(self, response: _Optional[_Union[SearchResponse, _Mapping]] = ..., error: _Optional[_Union[Status, _Mapping]] = ...) -> None: ...

class RecommendRequest(_message.Message):
    __slots__ = ("collection", "likes", "dislikes", "k", "filter", "field", "diversity", "collapse_duplicates", "consistency", "session_tokens", "include_attributes", "attribute_names", "include_thumbnail", "page_token")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    LIKES_FIELD_NUMBER: _ClassVar[int]
    DISLIKES_FIELD_NUMBER: _ClassVar[int]
    K_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    DIVERSITY_FIELD_NUMBER: _ClassVar[int]
    COLLAPSE_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_NAMES_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_THUMBNAIL_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    collection: str
    likes: _containers.RepeatedScalarFieldContainer[str]
    dislikes: _containers.RepeatedScalarFieldContainer[str]
    k: int
    filter: Filter
    field: str
    diversity: float
    collapse_duplicates: bool
    consistency: Consistency
    session_tokens: _containers.RepeatedCompositeFieldContainer[SessionToken]
    include_attributes: bool
    attribute_names: _containers.RepeatedScalarFieldContainer[str]
    include_thumbnail: bool
    page_token: str
    def __init__(self, collection: _Optional[str] = ..., likes: _Optional[_Iterable[str]] = ..., dislikes: _Optional[_Iterable[str]] = ..., k: _Optional[int] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., field: _Optional[str] = ..., diversity: _Optional[float] = ..., collapse_duplicates: bool = ..., consistency: _Optional[_Union[Consistency, str]] = ..., session_tokens: _Optional[_Iterable[_Union[SessionToken, _Mapping]]] = ..., include_attributes: bool = ..., attribute_names: _Optional[_Iterable[str]] = ..., include_thumbnail: bool = ..., page_token: _Optional[str] = ...) -> None: ...

class RecommendResponse(_message.Message):
    __slots__ = ("hits", "unknown_ids", "field", "missing_counts", "unknown_attributes", "next_page_token", "truncated", "mistyped_attributes")
    class MissingCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    HITS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_IDS_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNTS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    MISTYPED_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    hits: _containers.RepeatedCompositeFieldContainer[Hit]
    unknown_ids: _containers.RepeatedScalarFieldContainer[str]
    field: str
    missing_counts: _containers.ScalarMap[str, int]
    unknown_attributes: _containers.RepeatedScalarFieldContainer[str]
    next_page_token: str
    truncated: bool
    mistyped_attributes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, hits: _Optional[_Iterable[_Union[Hit, _Mapping]]] = ..., unknown_ids: _Optional[_Iterable[str]] = ..., field: _Optional[str] = ..., missing_counts: _Optional[_Mapping[str, int]] = ..., unknown_attributes: _Optional[_Iterable[str]] = ..., next_page_token: _Optional[str] = ..., truncated: bool = ..., mistyped_attributes: _Optional[_Iterable[str]] = ...) -> None: ...

class EmbedRequest(_message.Message):
    __slots__ = ("collection", "inputs", "field")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    collection: str
    inputs: _containers.RepeatedCompositeFieldContainer[EmbedInput]
    field: str
    def __init__(self, collection: _Optional[str] = ..., inputs: _Optional[_Iterable[_Union[EmbedInput, _Mapping]]] = ..., field: _Optional[str] = ...) -> None: ...

class EmbedInput(_message.Message):
    __slots__ = ("image", "text")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    image: bytes
    text: str
    def __init__(self, image: _Optional[bytes] = ..., text: _Optional[str] = ...) -> None: ...

class EmbedResponse(_message.Message):
    __slots__ = ("results", "field")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[EmbedResult]
    field: str
    def __init__(self, results: _Optional[_Iterable[_Union[EmbedResult, _Mapping]]] = ..., field: _Optional[str] = ...) -> None: ...

class EmbedResult(_message.Message):
    __slots__ = ("embedding", "unknown_words", "error")
    EMBEDDING_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_WORDS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    embedding: Embedding
    unknown_words: _containers.RepeatedScalarFieldContainer[str]
    error: Status
    def __init__(self, embedding: _Optional[_Union[Embedding, _Mapping]] = ..., unknown_words: _Optional[_Iterable[str]] = ..., error: _Optional[_Union[Status, _Mapping]] = ...) -> None: ...

class EraseDeletedDataRequest(_message.Message):
    __slots__ = ("request_id",)
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    def __init__(self, request_id: _Optional[str] = ...) -> None: ...

class EraseDeletedDataResponse(_message.Message):
    __slots__ = ("erasure_id",)
    ERASURE_ID_FIELD_NUMBER: _ClassVar[int]
    erasure_id: int
    def __init__(self, erasure_id: _Optional[int] = ...) -> None: ...

class GetErasureRequest(_message.Message):
    __slots__ = ("erasure_id",)
    ERASURE_ID_FIELD_NUMBER: _ClassVar[int]
    erasure_id: int
    def __init__(self, erasure_id: _Optional[int] = ...) -> None: ...

class GetErasureResponse(_message.Message):
    __slots__ = ("done", "nodes")
    DONE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    done: bool
    nodes: _containers.RepeatedCompositeFieldContainer[NodeErasure]
    def __init__(self, done: bool = ..., nodes: _Optional[_Iterable[_Union[NodeErasure, _Mapping]]] = ...) -> None: ...

class NodeErasure(_message.Message):
    __slots__ = ("node_id", "address", "reachable", "done", "activity")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    address: str
    reachable: bool
    done: bool
    activity: str
    def __init__(self, node_id: _Optional[int] = ..., address: _Optional[str] = ..., reachable: bool = ..., done: bool = ..., activity: _Optional[str] = ...) -> None: ...

class DrainNodeRequest(_message.Message):
    __slots__ = ("node", "request_id")
    NODE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    node: str
    request_id: str
    def __init__(self, node: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class DrainNodeResponse(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class UndrainNodeRequest(_message.Message):
    __slots__ = ("node", "request_id")
    NODE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    node: str
    request_id: str
    def __init__(self, node: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class UndrainNodeResponse(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class RemoveNodeRequest(_message.Message):
    __slots__ = ("node", "request_id")
    NODE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    node: str
    request_id: str
    def __init__(self, node: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class RemoveNodeResponse(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class PauseMovesRequest(_message.Message):
    __slots__ = ("request_id",)
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    def __init__(self, request_id: _Optional[str] = ...) -> None: ...

class PauseMovesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResumeMovesRequest(_message.Message):
    __slots__ = ("request_id",)
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    def __init__(self, request_id: _Optional[str] = ...) -> None: ...

class ResumeMovesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetGroupCountRequest(_message.Message):
    __slots__ = ("group_count", "request_id")
    GROUP_COUNT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    group_count: int
    request_id: str
    def __init__(self, group_count: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class SetGroupCountResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetReplicationFactorRequest(_message.Message):
    __slots__ = ("replication_factor", "request_id")
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    replication_factor: int
    request_id: str
    def __init__(self, replication_factor: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class SetReplicationFactorResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RecoverClusterRequest(_message.Message):
    __slots__ = ("lost_node_ids", "recreate_lost_groups")
    LOST_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    RECREATE_LOST_GROUPS_FIELD_NUMBER: _ClassVar[int]
    lost_node_ids: _containers.RepeatedScalarFieldContainer[int]
    recreate_lost_groups: bool
    def __init__(self, lost_node_ids: _Optional[_Iterable[int]] = ..., recreate_lost_groups: bool = ...) -> None: ...

class RecoverClusterResponse(_message.Message):
    __slots__ = ("state", "cluster_id", "surviving_nodes", "lost_nodes", "groups", "warnings")
    STATE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    SURVIVING_NODES_FIELD_NUMBER: _ClassVar[int]
    LOST_NODES_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    state: RecoveryState
    cluster_id: str
    surviving_nodes: _containers.RepeatedCompositeFieldContainer[RecoveryNode]
    lost_nodes: _containers.RepeatedCompositeFieldContainer[RecoveryNode]
    groups: _containers.RepeatedCompositeFieldContainer[GroupRecovery]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, state: _Optional[_Union[RecoveryState, str]] = ..., cluster_id: _Optional[str] = ..., surviving_nodes: _Optional[_Iterable[_Union[RecoveryNode, _Mapping]]] = ..., lost_nodes: _Optional[_Iterable[_Union[RecoveryNode, _Mapping]]] = ..., groups: _Optional[_Iterable[_Union[GroupRecovery, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class RecoveryNode(_message.Message):
    __slots__ = ("node_id", "address", "zone")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    address: str
    zone: str
    def __init__(self, node_id: _Optional[int] = ..., address: _Optional[str] = ..., zone: _Optional[str] = ...) -> None: ...

class GroupRecovery(_message.Message):
    __slots__ = ("group_id", "action", "voter_count", "surviving_voter_count", "node_id", "image_count", "unapplied_entry_count")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    VOTER_COUNT_FIELD_NUMBER: _ClassVar[int]
    SURVIVING_VOTER_COUNT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNAPPLIED_ENTRY_COUNT_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    action: RecoveryAction
    voter_count: int
    surviving_voter_count: int
    node_id: int
    image_count: int
    unapplied_entry_count: int
    def __init__(self, group_id: _Optional[int] = ..., action: _Optional[_Union[RecoveryAction, str]] = ..., voter_count: _Optional[int] = ..., surviving_voter_count: _Optional[int] = ..., node_id: _Optional[int] = ..., image_count: _Optional[int] = ..., unapplied_entry_count: _Optional[int] = ...) -> None: ...

class ListMovesRequest(_message.Message):
    __slots__ = ("page_size", "page_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListMovesResponse(_message.Message):
    __slots__ = ("moves", "next_page_token", "paused", "slot_moves")
    MOVES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    SLOT_MOVES_FIELD_NUMBER: _ClassVar[int]
    moves: _containers.RepeatedCompositeFieldContainer[Move]
    next_page_token: str
    paused: bool
    slot_moves: _containers.RepeatedCompositeFieldContainer[SlotMove]
    def __init__(self, moves: _Optional[_Iterable[_Union[Move, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., paused: bool = ..., slot_moves: _Optional[_Iterable[_Union[SlotMove, _Mapping]]] = ...) -> None: ...

class SlotMove(_message.Message):
    __slots__ = ("move_id", "from_group_id", "to_group_id", "slot_count", "phase", "done", "total", "elapsed", "remaining")
    MOVE_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TO_GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SLOT_COUNT_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    ELAPSED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    move_id: int
    from_group_id: int
    to_group_id: int
    slot_count: int
    phase: SlotMovePhase
    done: int
    total: int
    elapsed: _duration_pb2.Duration
    remaining: _duration_pb2.Duration
    def __init__(self, move_id: _Optional[int] = ..., from_group_id: _Optional[int] = ..., to_group_id: _Optional[int] = ..., slot_count: _Optional[int] = ..., phase: _Optional[_Union[SlotMovePhase, str]] = ..., done: _Optional[int] = ..., total: _Optional[int] = ..., elapsed: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., remaining: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class Move(_message.Message):
    __slots__ = ("group_id", "from_node_id", "to_node_id", "reason", "phase", "done", "total", "elapsed", "remaining")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    ELAPSED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    from_node_id: int
    to_node_id: int
    reason: MoveReason
    phase: MovePhase
    done: int
    total: int
    elapsed: _duration_pb2.Duration
    remaining: _duration_pb2.Duration
    def __init__(self, group_id: _Optional[int] = ..., from_node_id: _Optional[int] = ..., to_node_id: _Optional[int] = ..., reason: _Optional[_Union[MoveReason, str]] = ..., phase: _Optional[_Union[MovePhase, str]] = ..., done: _Optional[int] = ..., total: _Optional[int] = ..., elapsed: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., remaining: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class GetClusterStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetClusterStatusResponse(_message.Message):
    __slots__ = ("cluster_id", "epoch", "nodes", "groups", "vector_space", "version", "moves_paused", "target_group_count", "encoder_nodes", "health", "replication_factor", "read_replicas")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    VECTOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MOVES_PAUSED_FIELD_NUMBER: _ClassVar[int]
    TARGET_GROUP_COUNT_FIELD_NUMBER: _ClassVar[int]
    ENCODER_NODES_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    READ_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    epoch: int
    nodes: _containers.RepeatedCompositeFieldContainer[NodeStatus]
    groups: _containers.RepeatedCompositeFieldContainer[GroupStatus]
    vector_space: VectorSpace
    version: str
    moves_paused: bool
    target_group_count: int
    encoder_nodes: _containers.RepeatedCompositeFieldContainer[EncoderNodeStatus]
    health: ClusterHealth
    replication_factor: int
    read_replicas: _containers.RepeatedCompositeFieldContainer[NodeStatus]
    def __init__(self, cluster_id: _Optional[str] = ..., epoch: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[NodeStatus, _Mapping]]] = ..., groups: _Optional[_Iterable[_Union[GroupStatus, _Mapping]]] = ..., vector_space: _Optional[_Union[VectorSpace, _Mapping]] = ..., version: _Optional[str] = ..., moves_paused: bool = ..., target_group_count: _Optional[int] = ..., encoder_nodes: _Optional[_Iterable[_Union[EncoderNodeStatus, _Mapping]]] = ..., health: _Optional[_Union[ClusterHealth, _Mapping]] = ..., replication_factor: _Optional[int] = ..., read_replicas: _Optional[_Iterable[_Union[NodeStatus, _Mapping]]] = ...) -> None: ...

class ClusterHealth(_message.Message):
    __slots__ = ("state", "problems", "warnings")
    STATE_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    state: HealthState
    problems: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, state: _Optional[_Union[HealthState, str]] = ..., problems: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class EncoderNodeStatus(_message.Message):
    __slots__ = ("node_id", "name", "version", "models")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MODELS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    name: str
    version: str
    models: _containers.RepeatedCompositeFieldContainer[ModelStatus]
    def __init__(self, node_id: _Optional[int] = ..., name: _Optional[str] = ..., version: _Optional[str] = ..., models: _Optional[_Iterable[_Union[ModelStatus, _Mapping]]] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ("node_id", "address", "reachable", "version", "uptime", "encoder", "zone", "state", "replica_count", "models", "flag_conflicts")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    UPTIME_FIELD_NUMBER: _ClassVar[int]
    ENCODER_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_COUNT_FIELD_NUMBER: _ClassVar[int]
    MODELS_FIELD_NUMBER: _ClassVar[int]
    FLAG_CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    address: str
    reachable: bool
    version: str
    uptime: _duration_pb2.Duration
    encoder: EncoderStatus
    zone: str
    state: NodeState
    replica_count: int
    models: _containers.RepeatedCompositeFieldContainer[ModelStatus]
    flag_conflicts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, node_id: _Optional[int] = ..., address: _Optional[str] = ..., reachable: bool = ..., version: _Optional[str] = ..., uptime: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., encoder: _Optional[_Union[EncoderStatus, _Mapping]] = ..., zone: _Optional[str] = ..., state: _Optional[_Union[NodeState, str]] = ..., replica_count: _Optional[int] = ..., models: _Optional[_Iterable[_Union[ModelStatus, _Mapping]]] = ..., flag_conflicts: _Optional[_Iterable[str]] = ...) -> None: ...

class ModelStatus(_message.Message):
    __slots__ = ("name", "loaded", "error", "images_encoded", "device", "images_per_second")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LOADED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    IMAGES_ENCODED_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    IMAGES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    name: str
    loaded: bool
    error: str
    images_encoded: int
    device: str
    images_per_second: float
    def __init__(self, name: _Optional[str] = ..., loaded: bool = ..., error: _Optional[str] = ..., images_encoded: _Optional[int] = ..., device: _Optional[str] = ..., images_per_second: _Optional[float] = ...) -> None: ...

class EncoderStatus(_message.Message):
    __slots__ = ("model", "vector_space", "device", "runtime", "images_encoded", "batches", "text_encoder")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VECTOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_FIELD_NUMBER: _ClassVar[int]
    IMAGES_ENCODED_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    TEXT_ENCODER_FIELD_NUMBER: _ClassVar[int]
    model: str
    vector_space: VectorSpace
    device: str
    runtime: str
    images_encoded: int
    batches: int
    text_encoder: str
    def __init__(self, model: _Optional[str] = ..., vector_space: _Optional[_Union[VectorSpace, _Mapping]] = ..., device: _Optional[str] = ..., runtime: _Optional[str] = ..., images_encoded: _Optional[int] = ..., batches: _Optional[int] = ..., text_encoder: _Optional[str] = ...) -> None: ...

class GroupStatus(_message.Message):
    __slots__ = ("group_id", "leader_node_id", "term", "slot_count", "replicas", "sync_state", "health", "read_replicas")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    SLOT_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SYNC_STATE_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    READ_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    leader_node_id: int
    term: int
    slot_count: int
    replicas: _containers.RepeatedCompositeFieldContainer[ReplicaStatus]
    sync_state: SyncState
    health: HealthState
    read_replicas: _containers.RepeatedCompositeFieldContainer[ReplicaStatus]
    def __init__(self, group_id: _Optional[int] = ..., leader_node_id: _Optional[int] = ..., term: _Optional[int] = ..., slot_count: _Optional[int] = ..., replicas: _Optional[_Iterable[_Union[ReplicaStatus, _Mapping]]] = ..., sync_state: _Optional[_Union[SyncState, str]] = ..., health: _Optional[_Union[HealthState, str]] = ..., read_replicas: _Optional[_Iterable[_Union[ReplicaStatus, _Mapping]]] = ...) -> None: ...

class ReplicaStatus(_message.Message):
    __slots__ = ("node_id", "reachable", "role", "last_log_index", "committed_index", "applied_index", "image_count", "digest", "graph_count", "unindexed_count", "tombstone_count", "checkpoint_index", "received_count", "thumbnail_bytes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    LAST_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    GRAPH_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNINDEXED_COUNT_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_COUNT_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_INDEX_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_COUNT_FIELD_NUMBER: _ClassVar[int]
    THUMBNAIL_BYTES_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    reachable: bool
    role: ReplicaRole
    last_log_index: int
    committed_index: int
    applied_index: int
    image_count: int
    digest: bytes
    graph_count: int
    unindexed_count: int
    tombstone_count: int
    checkpoint_index: int
    received_count: int
    thumbnail_bytes: int
    def __init__(self, node_id: _Optional[int] = ..., reachable: bool = ..., role: _Optional[_Union[ReplicaRole, str]] = ..., last_log_index: _Optional[int] = ..., committed_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., image_count: _Optional[int] = ..., digest: _Optional[bytes] = ..., graph_count: _Optional[int] = ..., unindexed_count: _Optional[int] = ..., tombstone_count: _Optional[int] = ..., checkpoint_index: _Optional[int] = ..., received_count: _Optional[int] = ..., thumbnail_bytes: _Optional[int] = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ("job_id", "collection", "kind", "field", "state", "done_count", "remaining_count", "skipped_count", "images_per_second", "time_left", "create_time", "end_time", "last_error", "session_token", "blocking_job_id")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DONE_COUNT_FIELD_NUMBER: _ClassVar[int]
    REMAINING_COUNT_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_COUNT_FIELD_NUMBER: _ClassVar[int]
    IMAGES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    END_TIME_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_FIELD_NUMBER: _ClassVar[int]
    SESSION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_JOB_ID_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    collection: str
    kind: JobKind
    field: str
    state: JobState
    done_count: int
    remaining_count: int
    skipped_count: int
    images_per_second: float
    time_left: _duration_pb2.Duration
    create_time: _timestamp_pb2.Timestamp
    end_time: _timestamp_pb2.Timestamp
    last_error: str
    session_token: SessionToken
    blocking_job_id: int
    def __init__(self, job_id: _Optional[int] = ..., collection: _Optional[str] = ..., kind: _Optional[_Union[JobKind, str]] = ..., field: _Optional[str] = ..., state: _Optional[_Union[JobState, str]] = ..., done_count: _Optional[int] = ..., remaining_count: _Optional[int] = ..., skipped_count: _Optional[int] = ..., images_per_second: _Optional[float] = ..., time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., end_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_error: _Optional[str] = ..., session_token: _Optional[_Union[SessionToken, _Mapping]] = ..., blocking_job_id: _Optional[int] = ...) -> None: ...

class ListJobsRequest(_message.Message):
    __slots__ = ("collection",)
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    collection: str
    def __init__(self, collection: _Optional[str] = ...) -> None: ...

class ListJobsResponse(_message.Message):
    __slots__ = ("jobs",)
    JOBS_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Job]
    def __init__(self, jobs: _Optional[_Iterable[_Union[Job, _Mapping]]] = ...) -> None: ...

class GetJobRequest(_message.Message):
    __slots__ = ("job_id",)
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    def __init__(self, job_id: _Optional[int] = ...) -> None: ...

class GetJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class ListSkippedImagesRequest(_message.Message):
    __slots__ = ("job_id", "page_size", "page_token")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    page_size: int
    page_token: str
    def __init__(self, job_id: _Optional[int] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListSkippedImagesResponse(_message.Message):
    __slots__ = ("images", "next_page_token")
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    images: _containers.RepeatedCompositeFieldContainer[SkippedImage]
    next_page_token: str
    def __init__(self, images: _Optional[_Iterable[_Union[SkippedImage, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class SkippedImage(_message.Message):
    __slots__ = ("id", "reason")
    ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    id: str
    reason: SkipReason
    def __init__(self, id: _Optional[str] = ..., reason: _Optional[_Union[SkipReason, str]] = ...) -> None: ...

class PauseJobRequest(_message.Message):
    __slots__ = ("job_id", "request_id")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    request_id: str
    def __init__(self, job_id: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class PauseJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class ResumeJobRequest(_message.Message):
    __slots__ = ("job_id", "request_id")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    request_id: str
    def __init__(self, job_id: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class ResumeJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class CancelJobRequest(_message.Message):
    __slots__ = ("job_id", "request_id")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    job_id: int
    request_id: str
    def __init__(self, job_id: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class CancelJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class Model(_message.Message):
    __slots__ = ("name", "vector_space", "files")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VECTOR_SPACE_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    name: str
    vector_space: VectorSpace
    files: _containers.RepeatedCompositeFieldContainer[ModelFile]
    def __init__(self, name: _Optional[str] = ..., vector_space: _Optional[_Union[VectorSpace, _Mapping]] = ..., files: _Optional[_Iterable[_Union[ModelFile, _Mapping]]] = ...) -> None: ...

class ModelFile(_message.Message):
    __slots__ = ("path", "size_bytes", "digest")
    PATH_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    path: str
    size_bytes: int
    digest: bytes
    def __init__(self, path: _Optional[str] = ..., size_bytes: _Optional[int] = ..., digest: _Optional[bytes] = ...) -> None: ...

class ListModelsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListModelsResponse(_message.Message):
    __slots__ = ("models", "default_model")
    MODELS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_MODEL_FIELD_NUMBER: _ClassVar[int]
    models: _containers.RepeatedCompositeFieldContainer[Model]
    default_model: str
    def __init__(self, models: _Optional[_Iterable[_Union[Model, _Mapping]]] = ..., default_model: _Optional[str] = ...) -> None: ...

class UploadModelFileRequest(_message.Message):
    __slots__ = ("digest", "size_bytes", "offset", "data")
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    digest: bytes
    size_bytes: int
    offset: int
    data: bytes
    def __init__(self, digest: _Optional[bytes] = ..., size_bytes: _Optional[int] = ..., offset: _Optional[int] = ..., data: _Optional[bytes] = ...) -> None: ...

class UploadModelFileResponse(_message.Message):
    __slots__ = ("received_bytes",)
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    received_bytes: int
    def __init__(self, received_bytes: _Optional[int] = ...) -> None: ...

class LoadModelRequest(_message.Message):
    __slots__ = ("model", "files")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    model: str
    files: _containers.RepeatedCompositeFieldContainer[ModelFile]
    def __init__(self, model: _Optional[str] = ..., files: _Optional[_Iterable[_Union[ModelFile, _Mapping]]] = ...) -> None: ...

class LoadModelResponse(_message.Message):
    __slots__ = ("model", "loaded_count", "node_count")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    LOADED_COUNT_FIELD_NUMBER: _ClassVar[int]
    NODE_COUNT_FIELD_NUMBER: _ClassVar[int]
    model: Model
    loaded_count: int
    node_count: int
    def __init__(self, model: _Optional[_Union[Model, _Mapping]] = ..., loaded_count: _Optional[int] = ..., node_count: _Optional[int] = ...) -> None: ...

class DeleteModelRequest(_message.Message):
    __slots__ = ("model", "request_id")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    model: str
    request_id: str
    def __init__(self, model: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class DeleteModelResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DuplicateGroup(_message.Message):
    __slots__ = ("group_id", "images")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    images: _containers.RepeatedCompositeFieldContainer[DuplicateImage]
    def __init__(self, group_id: _Optional[str] = ..., images: _Optional[_Iterable[_Union[DuplicateImage, _Mapping]]] = ...) -> None: ...

class DuplicateImage(_message.Message):
    __slots__ = ("id", "relation", "keep", "reason", "decision", "file_attributes", "identical_to", "verdict", "preferred_id", "review_reason", "extras", "kept_copy_id", "file_id")
    class FileAttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    RELATION_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    FILE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    IDENTICAL_TO_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_ID_FIELD_NUMBER: _ClassVar[int]
    REVIEW_REASON_FIELD_NUMBER: _ClassVar[int]
    EXTRAS_FIELD_NUMBER: _ClassVar[int]
    KEPT_COPY_ID_FIELD_NUMBER: _ClassVar[int]
    FILE_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    relation: Relation
    keep: bool
    reason: KeepReason
    decision: Decision
    file_attributes: _containers.MessageMap[str, AttributeValue]
    identical_to: str
    verdict: Verdict
    preferred_id: str
    review_reason: ReviewReason
    extras: _containers.RepeatedScalarFieldContainer[str]
    kept_copy_id: str
    file_id: str
    def __init__(self, id: _Optional[str] = ..., relation: _Optional[_Union[Relation, _Mapping]] = ..., keep: bool = ..., reason: _Optional[_Union[KeepReason, str]] = ..., decision: _Optional[_Union[Decision, str]] = ..., file_attributes: _Optional[_Mapping[str, AttributeValue]] = ..., identical_to: _Optional[str] = ..., verdict: _Optional[_Union[Verdict, str]] = ..., preferred_id: _Optional[str] = ..., review_reason: _Optional[_Union[ReviewReason, str]] = ..., extras: _Optional[_Iterable[str]] = ..., kept_copy_id: _Optional[str] = ..., file_id: _Optional[str] = ...) -> None: ...

class FindDuplicatesRequest(_message.Message):
    __slots__ = ("collection", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class FindDuplicatesResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class ListDuplicatesRequest(_message.Message):
    __slots__ = ("collection", "kind", "page_size", "page_token", "include_parts")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTS_FIELD_NUMBER: _ClassVar[int]
    collection: str
    kind: DuplicateKind
    page_size: int
    page_token: str
    include_parts: bool
    def __init__(self, collection: _Optional[str] = ..., kind: _Optional[_Union[DuplicateKind, str]] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_parts: bool = ...) -> None: ...

class ListDuplicatesResponse(_message.Message):
    __slots__ = ("groups", "next_page_token", "counts")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[DuplicateGroup]
    next_page_token: str
    counts: _containers.RepeatedCompositeFieldContainer[DuplicateKindCount]
    def __init__(self, groups: _Optional[_Iterable[_Union[DuplicateGroup, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., counts: _Optional[_Iterable[_Union[DuplicateKindCount, _Mapping]]] = ...) -> None: ...

class DuplicateKindCount(_message.Message):
    __slots__ = ("kind", "image_count", "hidden_count")
    KIND_FIELD_NUMBER: _ClassVar[int]
    IMAGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    HIDDEN_COUNT_FIELD_NUMBER: _ClassVar[int]
    kind: DuplicateKind
    image_count: int
    hidden_count: int
    def __init__(self, kind: _Optional[_Union[DuplicateKind, str]] = ..., image_count: _Optional[int] = ..., hidden_count: _Optional[int] = ...) -> None: ...

class DecideDuplicatesRequest(_message.Message):
    __slots__ = ("collection", "keep", "hide", "not_duplicates", "reset", "request_id", "unhide")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    HIDE_FIELD_NUMBER: _ClassVar[int]
    NOT_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    UNHIDE_FIELD_NUMBER: _ClassVar[int]
    collection: str
    keep: _containers.RepeatedScalarFieldContainer[str]
    hide: _containers.RepeatedScalarFieldContainer[str]
    not_duplicates: _containers.RepeatedCompositeFieldContainer[ImageIds]
    reset: _containers.RepeatedScalarFieldContainer[str]
    request_id: str
    unhide: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, collection: _Optional[str] = ..., keep: _Optional[_Iterable[str]] = ..., hide: _Optional[_Iterable[str]] = ..., not_duplicates: _Optional[_Iterable[_Union[ImageIds, _Mapping]]] = ..., reset: _Optional[_Iterable[str]] = ..., request_id: _Optional[str] = ..., unhide: _Optional[_Iterable[str]] = ...) -> None: ...

class ImageIds(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ids: _Optional[_Iterable[str]] = ...) -> None: ...

class DecideDuplicatesResponse(_message.Message):
    __slots__ = ("session_token",)
    SESSION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    session_token: SessionToken
    def __init__(self, session_token: _Optional[_Union[SessionToken, _Mapping]] = ...) -> None: ...

class SearchDuplicatesRequest(_message.Message):
    __slots__ = ("collection", "image", "image_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    image: bytes
    image_id: str
    def __init__(self, collection: _Optional[str] = ..., image: _Optional[bytes] = ..., image_id: _Optional[str] = ...) -> None: ...

class SearchDuplicatesResponse(_message.Message):
    __slots__ = ("duplicates", "incomplete")
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    duplicates: _containers.RepeatedCompositeFieldContainer[Duplicate]
    incomplete: bool
    def __init__(self, duplicates: _Optional[_Iterable[_Union[Duplicate, _Mapping]]] = ..., incomplete: bool = ...) -> None: ...

class CompareCollectionsRequest(_message.Message):
    __slots__ = ("collection", "reference", "page_size", "page_token")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    collection: str
    reference: str
    page_size: int
    page_token: str
    def __init__(self, collection: _Optional[str] = ..., reference: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class CompareCollectionsResponse(_message.Message):
    __slots__ = ("images", "next_page_token", "checked_count", "skipped_count")
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHECKED_COUNT_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_COUNT_FIELD_NUMBER: _ClassVar[int]
    images: _containers.RepeatedCompositeFieldContainer[DuplicatesOfImage]
    next_page_token: str
    checked_count: int
    skipped_count: int
    def __init__(self, images: _Optional[_Iterable[_Union[DuplicatesOfImage, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., checked_count: _Optional[int] = ..., skipped_count: _Optional[int] = ...) -> None: ...

class DuplicatesOfImage(_message.Message):
    __slots__ = ("id", "duplicates", "incomplete")
    ID_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    id: str
    duplicates: _containers.RepeatedCompositeFieldContainer[Duplicate]
    incomplete: bool
    def __init__(self, id: _Optional[str] = ..., duplicates: _Optional[_Iterable[_Union[Duplicate, _Mapping]]] = ..., incomplete: bool = ...) -> None: ...

class Subscription(_message.Message):
    __slots__ = ("name", "text", "image_id", "field", "min_score", "filter", "retention", "create_time", "appearance_gap", "report_removals", "once_per_file", "min_relevance", "box", "parse_dates", "parse_negations")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    MIN_SCORE_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    APPEARANCE_GAP_FIELD_NUMBER: _ClassVar[int]
    REPORT_REMOVALS_FIELD_NUMBER: _ClassVar[int]
    ONCE_PER_FILE_FIELD_NUMBER: _ClassVar[int]
    MIN_RELEVANCE_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    PARSE_DATES_FIELD_NUMBER: _ClassVar[int]
    PARSE_NEGATIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    text: str
    image_id: str
    field: str
    min_score: float
    filter: Filter
    retention: _duration_pb2.Duration
    create_time: _timestamp_pb2.Timestamp
    appearance_gap: _duration_pb2.Duration
    report_removals: bool
    once_per_file: bool
    min_relevance: float
    box: BoundingBox
    parse_dates: bool
    parse_negations: bool
    def __init__(self, name: _Optional[str] = ..., text: _Optional[str] = ..., image_id: _Optional[str] = ..., field: _Optional[str] = ..., min_score: _Optional[float] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., appearance_gap: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., report_removals: bool = ..., once_per_file: bool = ..., min_relevance: _Optional[float] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., parse_dates: bool = ..., parse_negations: bool = ...) -> None: ...

class Event(_message.Message):
    __slots__ = ("image_id", "score", "box", "time", "cursor", "relevance", "attributes", "image_deleted", "kind")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: AttributeValue
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[AttributeValue, _Mapping]] = ...) -> None: ...
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    RELEVANCE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DELETED_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    image_id: str
    score: float
    box: BoundingBox
    time: _timestamp_pb2.Timestamp
    cursor: str
    relevance: float
    attributes: _containers.MessageMap[str, AttributeValue]
    image_deleted: bool
    kind: EventKind
    def __init__(self, image_id: _Optional[str] = ..., score: _Optional[float] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., cursor: _Optional[str] = ..., relevance: _Optional[float] = ..., attributes: _Optional[_Mapping[str, AttributeValue]] = ..., image_deleted: bool = ..., kind: _Optional[_Union[EventKind, str]] = ...) -> None: ...

class CreateSubscriptionRequest(_message.Message):
    __slots__ = ("collection", "subscription", "image", "text", "image_id", "embedding", "box", "field", "filter", "min_score", "min_relevance", "retention", "request_id", "appearance_gap", "report_removals", "once_per_file", "parse_dates", "parse_negations")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    EMBEDDING_FIELD_NUMBER: _ClassVar[int]
    BOX_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    MIN_SCORE_FIELD_NUMBER: _ClassVar[int]
    MIN_RELEVANCE_FIELD_NUMBER: _ClassVar[int]
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    APPEARANCE_GAP_FIELD_NUMBER: _ClassVar[int]
    REPORT_REMOVALS_FIELD_NUMBER: _ClassVar[int]
    ONCE_PER_FILE_FIELD_NUMBER: _ClassVar[int]
    PARSE_DATES_FIELD_NUMBER: _ClassVar[int]
    PARSE_NEGATIONS_FIELD_NUMBER: _ClassVar[int]
    collection: str
    subscription: str
    image: bytes
    text: str
    image_id: str
    embedding: Embedding
    box: BoundingBox
    field: str
    filter: Filter
    min_score: float
    min_relevance: float
    retention: _duration_pb2.Duration
    request_id: str
    appearance_gap: _duration_pb2.Duration
    report_removals: bool
    once_per_file: bool
    parse_dates: bool
    parse_negations: bool
    def __init__(self, collection: _Optional[str] = ..., subscription: _Optional[str] = ..., image: _Optional[bytes] = ..., text: _Optional[str] = ..., image_id: _Optional[str] = ..., embedding: _Optional[_Union[Embedding, _Mapping]] = ..., box: _Optional[_Union[BoundingBox, _Mapping]] = ..., field: _Optional[str] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., min_score: _Optional[float] = ..., min_relevance: _Optional[float] = ..., retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., request_id: _Optional[str] = ..., appearance_gap: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., report_removals: bool = ..., once_per_file: bool = ..., parse_dates: bool = ..., parse_negations: bool = ...) -> None: ...

class CreateSubscriptionResponse(_message.Message):
    __slots__ = ("subscription",)
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    subscription: Subscription
    def __init__(self, subscription: _Optional[_Union[Subscription, _Mapping]] = ...) -> None: ...

class ListSubscriptionsRequest(_message.Message):
    __slots__ = ("collection", "page_token")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    collection: str
    page_token: str
    def __init__(self, collection: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListSubscriptionsResponse(_message.Message):
    __slots__ = ("subscriptions", "next_page_token")
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    subscriptions: _containers.RepeatedCompositeFieldContainer[Subscription]
    next_page_token: str
    def __init__(self, subscriptions: _Optional[_Iterable[_Union[Subscription, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class DeleteSubscriptionRequest(_message.Message):
    __slots__ = ("collection", "subscription", "request_id")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    collection: str
    subscription: str
    request_id: str
    def __init__(self, collection: _Optional[str] = ..., subscription: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class DeleteSubscriptionResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListEventsRequest(_message.Message):
    __slots__ = ("collection", "subscription", "cursor", "only_new", "page_size", "wait", "include_attributes")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    ONLY_NEW_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    collection: str
    subscription: str
    cursor: str
    only_new: bool
    page_size: int
    wait: _duration_pb2.Duration
    include_attributes: bool
    def __init__(self, collection: _Optional[str] = ..., subscription: _Optional[str] = ..., cursor: _Optional[str] = ..., only_new: bool = ..., page_size: _Optional[int] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., include_attributes: bool = ...) -> None: ...

class ListEventsResponse(_message.Message):
    __slots__ = ("events", "cursor", "missed", "has_more")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[Event]
    cursor: str
    missed: bool
    has_more: bool
    def __init__(self, events: _Optional[_Iterable[_Union[Event, _Mapping]]] = ..., cursor: _Optional[str] = ..., missed: bool = ..., has_more: bool = ...) -> None: ...

class FollowEventsRequest(_message.Message):
    __slots__ = ("collection", "subscription", "cursor", "only_new", "include_attributes")
    COLLECTION_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    ONLY_NEW_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    collection: str
    subscription: str
    cursor: str
    only_new: bool
    include_attributes: bool
    def __init__(self, collection: _Optional[str] = ..., subscription: _Optional[str] = ..., cursor: _Optional[str] = ..., only_new: bool = ..., include_attributes: bool = ...) -> None: ...

class FollowEventsResponse(_message.Message):
    __slots__ = ("events", "cursor", "missed")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[Event]
    cursor: str
    missed: bool
    def __init__(self, events: _Optional[_Iterable[_Union[Event, _Mapping]]] = ..., cursor: _Optional[str] = ..., missed: bool = ...) -> None: ...

class ErrorInfo(_message.Message):
    __slots__ = ("reason", "domain", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REASON_FIELD_NUMBER: _ClassVar[int]
    DOMAIN_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    reason: str
    domain: str
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, reason: _Optional[str] = ..., domain: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class FieldViolation(_message.Message):
    __slots__ = ("field", "description")
    FIELD_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    field: str
    description: str
    def __init__(self, field: _Optional[str] = ..., description: _Optional[str] = ...) -> None: ...

class BadRequest(_message.Message):
    __slots__ = ("field_violations",)
    FIELD_VIOLATIONS_FIELD_NUMBER: _ClassVar[int]
    field_violations: _containers.RepeatedCompositeFieldContainer[FieldViolation]
    def __init__(self, field_violations: _Optional[_Iterable[_Union[FieldViolation, _Mapping]]] = ...) -> None: ...

class RetryInfo(_message.Message):
    __slots__ = ("retry_delay",)
    RETRY_DELAY_FIELD_NUMBER: _ClassVar[int]
    retry_delay: _duration_pb2.Duration
    def __init__(self, retry_delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...
