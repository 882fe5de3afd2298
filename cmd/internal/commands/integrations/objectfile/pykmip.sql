-- PyKMIP stores an absent enumeration as -1. Its Destroy deletes only the row in managed_objects, so the query starts there.
SELECT json_object(
  'id', CAST(o.uid AS TEXT),
  'owner', o.owner,
  'type', CASE
    WHEN k._kdw_wrapping_method > 0 THEN 'wrapped-key'
    WHEN o.object_type = 2 THEN 'symmetric-key'
    WHEN o.object_type = 7 THEN 'secret-data'
    ELSE o.class_type END,
  'secret', hex(o.value),
  'state', CASE c.state WHEN 1 THEN 'pre-active' WHEN 2 THEN 'active' WHEN 3 THEN 'deactivated' WHEN 4 THEN 'compromised' END,
  'format', max(k.key_format_type, 0),
  'algorithm', max(k.cryptographic_algorithm, 0),
  'bits', k.cryptographic_length,
  'usage_mask', c.cryptographic_usage_mask,
  'secret_type', max(s.data_type, 0),
  'initial_date', CASE WHEN o.initial_date > 0 THEN strftime('%Y-%m-%dT%H:%M:%SZ', o.initial_date, 'unixepoch') END,
  'attributes', json((SELECT json_group_array(json(attribute)) FROM (
    SELECT 1 AS part, n.id AS position,
        json_object('name', 'Name', 'value', n.name, 'uri', json(CASE n.name_type WHEN 2 THEN 'true' ELSE 'false' END)) AS attribute
      FROM managed_object_names n WHERE n.mo_uid = o.uid
    UNION ALL
    SELECT 2, g.id, json_object('name', 'Object Group', 'value', g.object_group)
      FROM object_group_map m JOIN object_groups g ON g.id = m.object_group_id WHERE m.managed_object_id = o.uid
    UNION ALL
    SELECT 3, a.id, json_object('name', 'Application Specific Information', 'namespace', a.application_namespace, 'value', a.application_data)
      FROM app_specific_info_map m JOIN app_specific_info a ON a.id = m.app_specific_info_id WHERE m.managed_object_id = o.uid
    UNION ALL
    SELECT 4, 0, json_object('name', 'Operation Policy Name', 'value', o.operation_policy_name) WHERE o.operation_policy_name <> ''
    ORDER BY part, position))))
FROM managed_objects o
  LEFT JOIN crypto_objects c ON c.uid = o.uid
  LEFT JOIN keys k ON k.uid = o.uid
  LEFT JOIN secret_data_objects s ON s.uid = o.uid
ORDER BY o.uid;
